/** The entry point for `--oidc`. Without that flag, a node loads neither this module nor its libraries. */
import type { ServerOptions } from '../../api-options.ts';
import type { FileAuthorizer } from '../file-authorizer.ts';
import type { UserResolver } from '../users.ts';
import type { Warn } from '../../../config/settings.ts';
import { WatchedFile, type WatchedFileOptions } from '../../watched-file.ts';
import { browserRoutes } from './browser-routes.ts';
import { deviceRoutes } from './device-routes.ts';
import { serveResourceMetadata } from './resource-metadata.ts';
import { SignInService } from './sign-in.ts';

type SignInPlugin = NonNullable<ServerOptions['signInRoutes']>;

export interface SignInSetup {
  readonly userResolver: UserResolver;
  readonly file: WatchedFile;
  readonly hasIssuer: (issuer: string) => boolean;
  /** Creates the sign-in routes, which use `authorizer` to evaluate a user's access. */
  readonly createRoutes: (authorizer: FileAuthorizer) => SignInPlugin;
}

/**
 * Rejects with a one-line error if the file is invalid. An unreachable issuer is only logged. `onLoad` is called now,
 * and whenever the file, or a file that it refers to, has changed.
 */
export async function openSignIn(
  path: string,
  options: Omit<WatchedFileOptions, 'flag' | 'load' | 'hasChanged'>,
  onLoad: () => void,
): Promise<SignInSetup> {
  const signIn = new SignInService(options);
  const load = (content: string, warn: Warn): void => {
    signIn.load(content, warn);
    onLoad();
  };
  const file = await WatchedFile.open(path, { ...options, flag: 'oidc', load, hasChanged: () => signIn.hasChanged() });
  return {
    userResolver: signIn,
    file,
    hasIssuer: (issuer) => signIn.hasIssuer(issuer),
    createRoutes: (authorizer: FileAuthorizer): SignInPlugin => {
      const plugin: SignInPlugin = async (server, { audit }) => {
        const routeOptions = { ...options, audit, signIn, evaluateAccess: authorizer.evaluateAccess.bind(authorizer) };
        await browserRoutes(server, routeOptions);
        await deviceRoutes(server, routeOptions);
        serveResourceMetadata(server, signIn);
      };
      // Disables plugin encapsulation, so that Fastify passes the root instance.
      return Object.assign(plugin, { [Symbol.for('skip-override')]: true });
    },
  };
}
