/** Rejects a destination in the syntax of scp, rsync or rclone, which would silently become a local directory. */
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { isRemoteSyntax } from '../config/archive-flags.ts';
import { ConfigError } from '../config/settings.ts';

/** Returns the bucket or the absolute path for a value of `--to` from `parseDestination`. */
export function resolveDestination(location: string, workingDirectory = process.cwd()): string {
  if (!isRemoteSyntax(location)) return location;
  const path = resolve(workingDirectory, location);
  if (existsSync(path)) return path;
  throw new ConfigError(
    `--to ${location} looks like a remote location, but only directories and s3://BUCKET/PREFIX are supported. Mount the remote directory, or use ./${location} for a local directory of that name.`,
  );
}
