/** Server setup that is shared by nodes and gateways. */
import type { ServerOptions } from '../api-options.ts';
import type { GrpcServer } from '../otlp/grpc-server.ts';
import { toListenError } from '../http/listen-errors.ts';
import type { AuthSetup } from '../auth/auth-files.ts';
import { withClientCertificateCheck } from '../auth/client-certificate.ts';
import { allowAllAuthorizer } from '../auth/authorizer.ts';
import { tenantHeaderAuthorizer } from '../auth/tenant-access.ts';
import type { NodeConfig } from '../../config/node-config.ts';
import { limits as fixedLimits } from '../../common/limits.ts';
import { isLoopback } from '../../platform/hosts.ts';
import type { Address } from '../../platform/pipe.ts';
import { addJitter, type Random } from '../../platform/random.ts';
import { getOpenFileLimit } from '../../platform/real/open-files.ts';
import type { HttpServer } from '../server.ts';

type ServerConfig = Pick<
  NodeConfig,
  'http' | 'grpc' | 'tls' | 'limits' | 'corsOrigins' | 'hostNames' | 'maxConnectionAgeMs' | 'maxQueryMs'
> &
  Partial<Pick<NodeConfig, 'trustsTenantHeader'>>;

export interface ServerDeps extends Pick<
  ServerOptions,
  'audit' | 'clock' | 'ingestPipeline' | 'logger' | 'metrics' | 'selfTraces' | 'tls' | 'warnings'
> {
  readonly auth: AuthSetup;
  readonly random: Random;
}

export function createServerOptions(config: ServerConfig, { auth, random, ...deps }: ServerDeps): ServerOptions {
  const mode = config.tls?.clientCertificates ?? 'none';
  return {
    ...deps,
    authorizer: withClientCertificateCheck(
      auth.authorizer ?? (config.trustsTenantHeader === true ? tenantHeaderAuthorizer : allowAllAuthorizer),
      { mode, warnings: deps.warnings },
    ),
    tenants: auth.tenants,
    signInRoutes: auth.signInRoutes,
    limits: config.limits,
    corsOrigins: config.corsOrigins,
    hasAuthFile: auth.authorizer !== null,
    hostRules: { isEnforced: auth.authorizer === null && isLoopback(config.http.host), names: config.hostNames },
    maxConnections: Math.floor((getOpenFileLimit() * fixedLimits.connectionsPercentMax) / 100),
    getMaxConnectionAgeMs: () => addJitter(config.maxConnectionAgeMs, random),
    maxQueryMs: config.maxQueryMs,
    ports: { http: config.http.port, grpc: config.grpc.port },
  };
}

/** Binds both servers, and records the bound ports in `options.ports`. On failure, the caller must close them. */
export async function bindServers(
  servers: { readonly http: HttpServer; readonly grpc: GrpcServer },
  config: Pick<NodeConfig, 'http' | 'grpc'> & Partial<Pick<NodeConfig, 'toolPorts'>>,
  options: Pick<ServerOptions, 'ports'>,
): Promise<{ readonly http: Address; readonly grpc: Address }> {
  const createErrorHandler =
    (flag: string, address: Address) =>
    (error: unknown): never => {
      throw toListenError(error, flag, address) ?? error;
    };
  const httpAddress = await servers.http.listen(config.http).catch(createErrorHandler('--http', config.http));
  for (const [tool, address] of Object.entries(config.toolPorts ?? {}))
    await servers.http.listenWithPrefix(`/${tool}`, address).catch(createErrorHandler(`--${tool}-port`, address));
  const grpcAddress = await servers.grpc.listen(config.grpc).catch(createErrorHandler('--grpc', config.grpc));
  Object.assign(options.ports, { http: httpAddress.port, grpc: grpcAddress.port });
  return { http: httpAddress, grpc: grpcAddress };
}
