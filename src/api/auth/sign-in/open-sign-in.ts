/** Everything behind `--oidc`. Nodes without that flag load none of it, nor its libraries. */
import type { GuardedDoor } from '../guarded-door.ts';
import type { PeopleReader } from '../people.ts';
import { FollowedFile, type FollowedFileOptions } from '../../followed-file.ts';
import { browserRoutes } from './browser-routes.ts';
import { deviceRoutes } from './device-routes.ts';
import { serveResourceMetadata } from './resource-metadata.ts';
import { SignIn } from './sign-in.ts';
import type { SignInPlugin } from './sign-in-plugin.ts';

export interface OpenSignIn {
  readonly people: PeopleReader;
  readonly file: FollowedFile;
  /** The routes for people who sign in at `door`. */
  readonly routesFor: (door: GuardedDoor) => SignInPlugin;
  /** Is called when the file has changed, or one that it names. */
  onChange: () => void;
}

/** Rejects with one sentence when the file is wrong. An issuer that does not answer is only logged. */
export async function openSignIn(
  path: string,
  options: Omit<FollowedFileOptions, 'flag' | 'use' | 'hasChanged'>,
): Promise<OpenSignIn> {
  const signIn = new SignIn(options);
  const opened: { onChange: () => void } = { onChange: () => undefined };
  const use = (text: string): void => {
    signIn.use(text);
    opened.onChange();
  };
  const file = await FollowedFile.open(path, { ...options, flag: 'oidc', use, hasChanged: () => signIn.hasChanged() });
  return Object.assign(opened, {
    people: signIn,
    file,
    routesFor: (door: GuardedDoor): SignInPlugin => {
      const plugin: SignInPlugin = async (server, { audit }) => {
        const given = { ...options, audit, signIn, judge: door.judge.bind(door) };
        await browserRoutes(server, given);
        await deviceRoutes(server, given);
        serveResourceMetadata(server, signIn);
      };
      // Fastify then passes the root instance instead of an encapsulated one.
      return Object.assign(plugin, { [Symbol.for('skip-override')]: true });
    },
  });
}
