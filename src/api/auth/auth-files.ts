/** Builds the authorizer from the `--auth` and `--oidc` files, and keeps it up to date as they change. */
import { createRateLimit, parseAuthFile } from '../../config/auth-file.ts';
import { WatchedFile, type WatchedFileOptions } from '../watched-file.ts';
import type { ServerMetrics } from '../metrics/server-metrics.ts';
import type { SignInPlugin } from './sign-in/sign-in-plugin.ts';
import type { UserResolver } from './users.ts';
import { FileAuthorizer, type FileAuthorizerOptions } from './file-authorizer.ts';
import { anyTenant } from '../../common/tenants.ts';
import { TenantRegistry } from './tenant-registry.ts';

export interface AuthOptions extends FileAuthorizerOptions, Pick<WatchedFileOptions, 'logger'> {
  readonly metrics: Pick<ServerMetrics, 'registerLabeledCounter' | 'registerGauge'>;
}

/** The paths of the `--auth` and `--oidc` files. Each is null if its flag is not set. */
export interface AuthFiles {
  readonly auth: string | null;
  readonly oidc: string | null;
}

/** The flags that configure tenants on a server without `--auth`. */
interface TenantFlags {
  readonly trustsTenantHeader?: boolean;
  readonly tenantBytesPerSecond?: number | null;
}

export interface AuthSetup {
  /** Null if authentication is disabled. */
  readonly authorizer: FileAuthorizer | null;
  readonly tenants: TenantRegistry;
  readonly files: readonly WatchedFile[];
  /** Null if no identity provider is configured. */
  readonly userResolver: UserResolver | null;
  readonly signInRoutes: SignInPlugin | undefined;
}

/** Rejects with a one-line error if a file is invalid. */
export async function openAuth(
  { auth: authPath, oidc: oidcPath, trustsTenantHeader = false, tenantBytesPerSecond = null }: AuthFiles & TenantFlags,
  options: AuthOptions,
): Promise<AuthSetup> {
  const tenants = new TenantRegistry(options);
  if (trustsTenantHeader)
    tenants.load({
      tenants: new Set([anyTenant]),
      tenantLimits: new Map(tenantBytesPerSecond === null ? [] : [[anyTenant, createRateLimit(tenantBytesPerSecond)]]),
    });
  if (authPath === null) return { authorizer: null, tenants, files: [], userResolver: null, signInRoutes: undefined };
  if (oidcPath === null) {
    const { authorizer, file } = await openAuthorizer(authPath, tenants, options);
    return { authorizer, tenants, files: [file], userResolver: null, signInRoutes: undefined };
  }
  // Few nodes use OIDC, so its libraries are loaded on demand.
  const { openSignIn } = await import('./sign-in/sign-in-setup.ts');
  const signIn = await openSignIn(oidcPath, options);
  const { userResolver } = signIn;
  const { authorizer, file } = await openAuthorizer(authPath, tenants, { ...options, userResolver });
  signIn.onChange = () => authorizer.clearUserCache();
  return {
    authorizer,
    tenants,
    files: [file, signIn.file],
    userResolver,
    signInRoutes: signIn.createRoutes(authorizer),
  };
}

async function openAuthorizer(
  path: string,
  tenants: TenantRegistry,
  options: AuthOptions,
): Promise<{ readonly authorizer: FileAuthorizer; readonly file: WatchedFile }> {
  let authorizer: FileAuthorizer | undefined;
  const load = (content: string): void => {
    const authFile = parseAuthFile(content);
    if (authorizer === undefined) authorizer = new FileAuthorizer(authFile, options);
    else authorizer.load(authFile);
    tenants.load(authFile);
  };
  const file = await WatchedFile.open(path, { ...options, flag: 'auth', load });
  return { authorizer: authorizer as unknown as FileAuthorizer, file };
}
