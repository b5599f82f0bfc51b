/** `cluster/bootstrap --docker`: runs the containers of compose.yaml in the foreground until Ctrl-C. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { CommandError } from '../command.ts';

/** `cluster/bootstrap` runs only from a checkout. */
const composeFile = join(import.meta.dirname, '../../../cluster/compose.yaml');

const tryCommand = (command: string, ...args: readonly string[]): boolean => spawnSync(command, args).status === 0;

/** Compose is either a Docker plugin or, as on Debian, a standalone command. */
function findComposeCommand(): [string, ...string[]] {
  if (tryCommand('docker', 'compose', 'version')) return ['docker', 'compose'];
  if (tryCommand('docker-compose', 'version')) return ['docker-compose'];
  throw new CommandError(
    '--docker requires Docker Compose. Install it (on Debian: docker-compose), or omit --docker to run the nodes as processes.',
  );
}

/** Resolves when all containers have stopped. Throws CommandError. */
export async function runContainers(): Promise<void> {
  if (!tryCommand('docker', 'info'))
    throw new CommandError(
      'Cannot connect to the Docker daemon. Start Docker (run `docker info` for details), or omit --docker to run the nodes as processes.',
    );
  const image = process.env['QUORATE_IMAGE'] ?? 'quorate';
  if (!tryCommand('docker', 'image', 'inspect', image))
    throw new CommandError(`Image ${image} was not found. Run \`make image\` first.`);
  const [command, ...args] = findComposeCommand();
  process.stdout.write(
    'The web UI will be at http://127.0.0.1:4318/ and Prometheus at http://127.0.0.1:9090/. Press Ctrl-C to stop the containers. The data is kept.\n',
  );
  const compose = spawn(command, [...args, '--file', composeFile, 'up'], {
    stdio: 'inherit',
    // Otherwise Compose would receive Ctrl-C twice, and a second signal kills the containers.
    detached: true,
  });
  let isStopRequested = false;
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
    process.on(signal, () => {
      isStopRequested = true;
      compose.kill('SIGINT');
    });
  const [code] = (await once(compose, 'exit')) as [number | null];
  if (code !== 0 && !isStopRequested) throw new CommandError('Docker Compose failed. See its output above.');
}
