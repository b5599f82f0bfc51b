/** Assembles a gateway: the same API servers as a node, backed by cells instead of a local store. */
import { AuditLog } from './api/auth/audit.ts';
import { openAuth } from './api/auth/auth-files.ts';
import { ClientWarnings } from './api/http/client-warnings.ts';
import { deletionRoutes } from './api/deletion/deletion-routes.ts';
import { JsonCodec } from './api/json/json-codec.ts';
import { ServerMetrics } from './api/metrics/server-metrics.ts';
import { WatchedFile } from './api/watched-file.ts';
import { createGrpcServer } from './api/otlp/grpc-server.ts';
import { type ExportingClient, IngestPipeline } from './api/otlp/ingest-pipeline.ts';
import { createHttpServer } from './api/server.ts';
import type { ServerOptions } from './api/api-options.ts';
import { createServerOptions, bindServers } from './api/startup/servers.ts';
import { uiRoutes } from './api/ui/ui-routes.ts';
import { checkDeletionAndHoldParameters } from './api/v1/unknown-parameters.ts';
import { zipkinIngestRoutes } from './api/zipkin/ingest-routes.ts';
import type { Warn } from './config/settings.ts';
import { parseCellsFile } from './config/cells-file.ts';
import type { GatewayConfig } from './config/gateway-flags.ts';
import { QuorateError } from './common/errors.ts';
import { limits as fixedLimits } from './common/limits.ts';
import type { Cell } from './gateway/cell.ts';
import { CellAdmission } from './gateway/cell-admission.ts';
import { CellPool } from './gateway/cells.ts';
import { getUpstreamCredentials, createGatewayAuthorizer } from './gateway/credentials.ts';
import { guardDeletions } from './gateway/deletion-guard.ts';
import { closeUnauthorizedStreams } from './gateway/stream-authorization.ts';
import { ExportSender } from './gateway/export-sender.ts';
import { createStrictClient } from './gateway/federation/fan-out.ts';
import { createAdminOverrides } from './gateway/federation/federated-admin.ts';
import { createFederatedDeletions } from './gateway/federation/federated-deletions.ts';
import { federatedLookupRoutes } from './gateway/federation/federated-lookups.ts';
import { createFederationOptions, FederatedReads } from './gateway/federation/federated-reads.ts';
import { federatedRoutes, type FederatedRoutesOptions } from './gateway/federation/federated-routes.ts';
import { forwardToCell } from './gateway/federation/single-cell.ts';
import { localRoutes } from './gateway/local-routes.ts';
import { LogSender } from './gateway/log-sender.ts';
import { SignalProxy } from './gateway/signal-proxy.ts';
import { isClusterRoute, proxyRoutes } from './gateway/proxy-routes.ts';
import { TraceRouter } from './gateway/trace-router.ts';
import { withWritableSpans } from './gateway/writable-spans.ts';
import type { Logger } from './common/logger.ts';
import { openCertificates } from './api/auth/node-certificates.ts';
import { type Address, formatAddress } from './platform/pipe.ts';
import { realCodec as codec } from './platform/real/codec.ts';
import { realClock as clock } from './platform/real/clock.ts';
import { DnsCache } from './platform/real/dns-cache.ts';
import { openRealExecutor } from './platform/real/executor.ts';
import { realRandom as random } from './platform/real/random.ts';

export interface RunningGateway {
  readonly http: Address;
  readonly grpc: Address;
  /** Immediately reloads the watched files, such as certificates. */
  readonly reloadFiles: () => Promise<void>;
  /** Waits up to `limits.stopPatienceMs` for requests in flight, then closes everything. */
  stop(): Promise<void>;
}

/** If startup fails, rejects with an error whose message is meant for the operator. */
export async function startGateway(
  config: GatewayConfig,
  logger: Logger,
  dnsCache = new DnsCache(),
): Promise<RunningGateway> {
  const { nodeCredentials, limits } = config;
  const metrics = new ServerMetrics();
  const warnings = new ClientWarnings({ clock, logger });
  const auth = await openAuth(config, { clock, logger, metrics, warnings });
  const { tls, files: certificateFiles } = await openCertificates(
    { id: 'gateway', tls: config.tls, peerTls: null },
    { clock, logger, metrics },
  );
  const watchedFiles: Pick<WatchedFile, 'startWatching' | 'reload' | 'close'>[] = [...certificateFiles, ...auth.files];
  const executor = openRealExecutor();
  const json = new JsonCodec({ clock, executor, logger });
  const lookup = dnsCache.createLookup(fixedLimits.gatewayDnsMs);
  const cells = new CellPool(config.members === null ? [] : [{ name: '', state: 'write', urls: config.members }], {
    clock,
    logger,
    random,
    nodeCredentials,
    lookup,
  });
  const admission =
    config.cells === null
      ? null
      : new CellAdmission({ cells, clock, executor, logger, metrics, token: nodeCredentials.token });
  if (config.cells !== null) {
    const loadCellsFile = (text: string, warn: Warn): void => {
      cells.reconfigure(parseCellsFile(text, warn));
      admission?.update();
    };
    watchedFiles.push(
      await WatchedFile.open(config.cells, { clock, logger, metrics, flag: 'cells', load: loadCellsFile }),
    );
  }
  // Without an auth file, the nodes authenticate each client, so its requests must not carry the gateway's token.
  const token = auth.authorizer === null ? null : nodeCredentials.token;
  const router =
    config.cells === null ? null : new TraceRouter({ clock, executor, metrics, limits, cells, policy: config.routing });
  const sender = new ExportSender({ clock, token, cells, ...(router && { router }) });
  const signalProxy = new SignalProxy(config.signalForwarding, { storesLogs: config.logs !== 'off', lookup });
  const logSender =
    config.logs === 'off'
      ? null
      : new LogSender({
          clock,
          executor,
          metrics,
          limits,
          defaultDestination: cells,
          router,
          policy: config.logs,
          sender,
          forward: config.signalForwarding.logs === null ? null : signalProxy.forwardLogs,
        });
  const federationDeps = createFederationOptions({
    clock,
    codec,
    executor,
    cells: () => cells.all,
    getGoneCellNames: () => cells.goneCellNames,
    getLookupTargets: () => cells.all.flatMap((cell) => cell.lookupTargets),
  });
  const audit = new AuditLog({ clock, logger });
  const afterAdmission = <Result>(
    write: (request: Uint8Array, client: ExportingClient) => Promise<Result>,
  ): typeof write =>
    admission === null ? write : (request, client) => admission.settle().then(() => write(request, client));
  const store = {
    // The gateway never rejects exports up front, because some member may accept them.
    getAdmissionError: () => null,
    write: withWritableSpans(afterAdmission(sender.write.bind(sender)), { executor, metrics, limits }),
    writeLogs: logSender && afterAdmission(logSender.write),
  };
  const ingestPipeline = new IngestPipeline({ store, json, limits, metrics, tenants: auth.tenants, warnings });
  const baseOptions = createServerOptions(config, {
    audit,
    auth,
    clock,
    ingestPipeline,
    logger,
    metrics,
    random,
    selfTraces: null,
    tls,
    warnings,
  });
  const options: ServerOptions = {
    ...baseOptions,
    authorizer: createGatewayAuthorizer(baseOptions.authorizer, {
      hasAuthFile: auth.authorizer !== null,
      userResolver: auth.userResolver,
    }),
  };
  const httpServer = await createHttpServer(options, async (server) => {
    closeUnauthorizedStreams(server, options);
    checkDeletionAndHoldParameters(server);
    guardDeletions(server, cells);
    await server.register(signalProxy.routes);
    await server.register(zipkinIngestRoutes, { ...options, executor, prefix: '/zipkin' });
    const hasCellsFile = config.cells !== null;
    const federatedRoutesOptions: FederatedRoutesOptions = {
      ...federationDeps,
      json,
      logger,
      metrics,
      getCredentials: ({ principal }) => getUpstreamCredentials(principal, token),
    };
    if (hasCellsFile) {
      await server.register(federatedRoutes, federatedRoutesOptions);
      const deletionBackend = createFederatedDeletions({ cells, clock, executor, token, reads: federationDeps });
      await server.register(deletionRoutes, { ...options, deletionBackend });
    } else await server.register(federatedLookupRoutes, federatedRoutesOptions);
    await server.register(proxyRoutes, {
      ...options,
      token,
      hasAuthFile: auth.authorizer !== null,
      shouldProxy: (route) => !hasCellsFile || isClusterRoute(route),
      forward: (request) => forwardToCell(cells, request),
      ...(admission && { overrides: createAdminOverrides(cells, token, clock, admission) }),
      getWebSocketCell: () => cells.all[0] as Cell,
    });
    await server.register(localRoutes, { ...options, cells });
    await server.register(uiRoutes, options);
    if (options.signInRoutes !== undefined) await server.register(options.signInRoutes, options);
  });
  const grpcServer = createGrpcServer({
    ...options,
    executor,
    signals: signalProxy.grpcHandlers,
    store: {
      get ready() {
        return cells.all.some((cell) => cell.isReachable);
      },
      unconfirmedWriteError: new QuorateError(
        'unavailable',
        'timed out waiting for a member to acknowledge the export: retry later',
      ),
      getScopedReadApi: ({ services }, { principal, signal }) => {
        const client = createStrictClient(principal, getUpstreamCredentials(principal, token), signal);
        return new FederatedReads({ ...federationDeps, client }, services);
      },
    },
  });
  const closeServers = async (): Promise<void> => {
    await Promise.all([httpServer.close(), grpcServer.close()]);
    admission?.close();
    await Promise.all([json.close(), signalProxy.close(), cells.close()]);
  };
  try {
    await admission?.settle();
    const { http, grpc } = await bindServers({ http: httpServer, grpc: grpcServer }, config, options);
    for (const file of watchedFiles) file.startWatching();
    logger.info(
      { http: formatAddress(http), grpc: formatAddress(grpc), members: config.members?.join(',') ?? config.cells },
      'gateway started',
    );
    return {
      http,
      grpc,
      reloadFiles: async () => {
        for (const file of watchedFiles) await file.reload();
        await admission?.settle();
      },
      stop: async () => {
        for (const file of watchedFiles) file.close();
        await closeServers();
        options.audit.flush();
      },
    };
  } catch (error) {
    await closeServers();
    throw error;
  }
}
