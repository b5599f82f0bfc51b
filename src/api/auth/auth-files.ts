/** Builds the authorizer from the `--auth` and `--oidc` files, and keeps it up to date as they change. */
import { type AuthFile, createRateLimit, parseAuthFile } from '../../config/auth-file.ts';
import type { Warn } from '../../config/settings.ts';
import { WatchedFile, type WatchedFileOptions } from '../watched-file.ts';
import type { ServerMetrics } from '../metrics/server-metrics.ts';
import type { ServerOptions } from '../api-options.ts';
import type { UserResolver } from './users.ts';
import { FileAuthorizer, type FileAuthorizerOptions } from './file-authorizer.ts';
import { anyTenant } from '../../common/tenants.ts';
import { includesOtherTenants, type TenantCheck } from './rule-tenants.ts';
import { TenantRegistry } from './tenant-registry.ts';

export interface AuthOptions extends FileAuthorizerOptions, Pick<WatchedFileOptions, 'logger'> {
  readonly metrics: Pick<ServerMetrics, 'registerLabeledCounter' | 'registerGauge'>;
}

interface AuthFlags {
  /** The paths of the `--auth` and `--oidc` files. Each is null if its flag is not set. */
  readonly auth: string | null;
  readonly oidc: string | null;
  /** Together with `tenantBytesPerSecond`, configures tenants on a server without `--auth`. */
  readonly trustsTenantHeader?: boolean;
  readonly tenantBytesPerSecond?: number | null;
}

export interface AuthSetup {
  /** Null if authentication is disabled. */
  readonly authorizer: FileAuthorizer | null;
  /** Returns the version of the `--auth` file in effect, or null if authentication is disabled. */
  readonly getAuthFile: () => AuthFile | null;
  readonly tenants: TenantRegistry;
  /** Whether the server has tenants besides the default one. */
  readonly hasOtherTenants: () => boolean;
  /** Runs the check now, and on each later version of the `--auth` file, which is rejected if the check throws. */
  readonly addTenantCheck: (check: TenantCheck) => void;
  readonly files: readonly WatchedFile[];
  /** Null if no identity provider is configured. */
  readonly userResolver: UserResolver | null;
  readonly signInRoutes: ServerOptions['signInRoutes'];
}

/** Rejects with a one-line error if a file is invalid. */
export async function openAuth(
  { auth: authPath, oidc: oidcPath, trustsTenantHeader = false, tenantBytesPerSecond = null }: AuthFlags,
  options: AuthOptions,
): Promise<AuthSetup> {
  const tenants = new TenantRegistry(options);
  if (trustsTenantHeader)
    tenants.load({
      tenants: new Set([anyTenant]),
      tenantLimits: new Map(tenantBytesPerSecond === null ? [] : [[anyTenant, createRateLimit(tenantBytesPerSecond)]]),
    });
  let currentFile: AuthFile | null = null;
  const getAuthFile = (): AuthFile | null => currentFile;
  const hasOtherTenants = (): boolean => trustsTenantHeader || includesOtherTenants(currentFile?.tenants ?? new Set());
  const tenantChecks: TenantCheck[] = [];
  const addTenantCheck = (check: TenantCheck): void => {
    check(hasOtherTenants());
    tenantChecks.push(check);
  };
  const setup = { getAuthFile, tenants, hasOtherTenants, addTenantCheck };
  if (authPath === null) return { ...setup, authorizer: null, files: [], userResolver: null, signInRoutes: undefined };
  // `WatchedFile.open` calls `load`, which creates the authorizer.
  let authorizer!: FileAuthorizer;
  // Few nodes use OIDC, so its libraries are loaded on demand.
  const signIn =
    oidcPath === null
      ? null
      : await (
          await import('./sign-in/sign-in-setup.ts')
        ).openSignIn(oidcPath, options, () => authorizer?.clearUserCache());
  const userResolver = signIn?.userResolver ?? null;
  const load = (content: string, warn: Warn): void => {
    const authFile = parseAuthFile(content, warn);
    for (const check of tenantChecks) check(includesOtherTenants(authFile.tenants));
    if (signIn === null && authFile.userRules.length > 0) warn('"people" has no effect without --oidc');
    for (const [index, { issuer }] of authFile.userRules.entries())
      if (issuer !== null && signIn?.hasIssuer(issuer) === false)
        warn(`people[${index}] has no effect, because its issuer is not in the --oidc file`);
    if (authorizer === undefined) authorizer = new FileAuthorizer(authFile, { ...options, userResolver });
    else authorizer.load(authFile);
    tenants.load(authFile);
    currentFile = authFile;
  };
  const file = await WatchedFile.open(authPath, { ...options, flag: 'auth', load });
  const files = signIn === null ? [file] : [file, signIn.file];
  return { ...setup, authorizer, files, userResolver, signInRoutes: signIn?.createRoutes(authorizer) };
}
