/** Assembles one node: platform, transport, trace store, HTTP and gRPC servers. Only this file knows them all. */
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { ApiOptions } from './api/api-options.ts';
import { ClientWarnings } from './api/http/client-warnings.ts';
import { createGrpcServer } from './api/otlp/grpc-server.ts';
import { Intake } from './api/otlp/intake.ts';
import { JsonWork } from './api/json/json-work.ts';
import { Meters } from './api/metrics/meters.ts';
import { ChangeAlerts } from './api/changes/change-alerts.ts';
import { openWebhook, type Webhook } from './api/changes/webhook.ts';
import { traceLeaders } from './api/self-traces/leader-spans.ts';
import { SelfTraces } from './api/self-traces/self-traces.ts';
import { createServer } from './api/node-routes.ts';
import { portTaken } from './api/http/port-taken.ts';
import { Prices } from './api/prices/prices.ts';
import { ServiceGraph } from './api/metrics/service-graph.ts';
import { spanSender } from './api/self-traces/span-sender.ts';
import { ownStores } from './replication/ap/own-log.ts';
import { Audit } from './api/auth/audit.ts';
import type { ArchiveOptions } from './archive/archivist.ts';
import { ReadingProcess, searchesFolder } from './archive/process/reading-process.ts';
import { archiveProcess } from './archive/process/writing-process.ts';
import { openAuth } from './api/auth/auth-watch.ts';
import { clientsMustProve } from './api/auth/client-certificate.ts';
import { unguardedDoor } from './api/auth/door.ts';
import type { ArchiveConfig } from './config/archive-flags.ts';
import type { NatsConfig } from './config/nats-flags.ts';
import type { NodeConfig } from './config/node-flags.ts';
import { limits as fixedLimits } from './common/limits.ts';
import { errorOf } from './common/errors.ts';
import type { Logger } from './common/logger.ts';
import { Redactor } from './otlp/redaction/redactor.ts';
import { openCertificates } from './api/auth/node-certificates.ts';
import { type Address, formatAddress } from './platform/pipe.ts';
import { AuditFile } from './platform/real/audit-file.ts';
import { spread } from './platform/random.ts';
import { openFilesMax } from './platform/real/open-files.ts';
import { RealPipeNetwork } from './platform/real/pipe.ts';
import type { Platform } from './platform/platform.ts';
import { ignoreAbsent } from './platform/real/system-error.ts';
import { openRealPlatform } from './platform/real/platform.ts';
import { StartRecord } from './platform/real/start-record.ts';
import { asNodeId, type Term } from './raft/types.ts';
import type { Events } from './service/events.ts';
import { TraceStore } from './service/trace-store.ts';
import { TcpTransport } from './replication/transport/tcp.ts';

export interface RunningNode {
  readonly http: Address;
  readonly grpc: Address;
  readonly peer: Address;
  /** Resolves with the reason when the node had to stop by itself. */
  readonly failed: Promise<Error>;
  /** Looks at once at the files that the node follows while it runs. */
  readonly reread: () => Promise<void>;
  /** Waits for the requests in progress, but no longer than `stopPatienceMs`, then closes everything. */
  stop(): Promise<void>;
}

/**
 * Starts a node. If its disk is full, the start waits for space until `signal` is aborted. Rejects with one sentence
 * that says what to do, or with the reason of `signal`.
 */
export async function startNode(config: NodeConfig, logger: Logger, signal?: AbortSignal): Promise<RunningNode> {
  const platform = await openRealPlatform({ dataDir: config.data });
  const record = await StartRecord.begin(config.data, platform.clock.nowMs());
  try {
    if (record.isCrashLoop) await checkTables(record, { config, platform, logger });
    const node = await startOn(platform, { config, logger, signal });
    return {
      ...node,
      stop: async () => {
        await node.stop();
        await record.end();
      },
    };
  } catch (error) {
    // The start failed with an error message, so it does not count as a crash.
    await record.end();
    throw error;
  }
}

/**
 * Checks the files of a node that keeps crashing, because LevelDB would crash it again at damaged ones. A damaged index
 * is deleted and rebuilt. With a damaged log the node does not start.
 */
async function checkTables(
  record: StartRecord,
  { config, platform, logger }: { config: NodeConfig; platform: Platform; logger: Logger },
): Promise<void> {
  logger.warn(
    { ends: record.earlier },
    'this node crashed several times in the last ten minutes, so it checks all its files before it opens them',
  );
  for (const index of ['index', ownStores.index] as const) {
    const [inIndex] = await record.damagedTables(index);
    if (inIndex === undefined) continue;
    logger.warn(
      {},
      `the index is rebuilt from the log, because its file ${inIndex.file} is damaged (${inIndex.what}); no action is needed`,
    );
    await platform.disk.destroyKeyValue(index);
  }
  const [inLog] = await record.damagedTables('log');
  if (inLog !== undefined)
    throw new Error(
      `the log in ${config.data} is damaged (${inLog.what} in file ${inLog.file}), and this node crashes when it reads it. ` +
        'If the other nodes run, start this node with an empty --data: they send it all spans. `quorate verify --data DIR` shows the damage.',
    );
  const [inOwnLog] = await record.damagedTables(ownStores.log);
  if (inOwnLog !== undefined)
    throw new Error(
      `the log of spans that only this node may have is damaged (${inOwnLog.what} in file ${inOwnLog.file}), and this node crashes when it reads it. ` +
        `Move ${config.data}/${ownStores.log} elsewhere and start the node: it goes on without the spans that had not been copied.`,
    );
}

async function startOn(
  platform: Platform,
  { config, logger, signal }: { config: NodeConfig; logger: Logger; signal: AbortSignal | undefined },
): Promise<RunningNode> {
  const self = asNodeId(config.id);
  const { clock, executor } = platform;
  const meters = new Meters();
  const warnings = new ClientWarnings({ clock, logger });
  const auth = await openAuth(config, { clock, logger, meters, warnings });
  const auditFile = config.audit === null ? null : await AuditFile.open(config.audit, { node: self, clock, logger });
  if (auditFile !== null) measureAudit(auditFile, meters);
  const audit = new Audit({ clock, logger: auditFile ?? logger });
  const { tls, peerTls, files } = await openCertificates(config, { clock, logger, meters });
  /** Files that the node follows while it runs. */
  const hook =
    config.changeWebhook === null ? null : await openWebhook(config.changeWebhook, { clock, logger, meters });
  const priced = config.prices === null ? null : await Prices.open(config.prices, { clock, logger, meters });
  const followed = [
    ...files,
    ...(priced === null ? [] : [priced.file]),
    ...auth.files,
    ...(hook === null ? [] : [hook.file]),
  ];
  const transport = new TcpTransport({
    self,
    listen: config.peer,
    ...(config.join === null ? {} : { join: config.join }),
    network: new RealPipeNetwork({ tls: peerTls }),
    clock: platform.clock,
    random: platform.random,
    log: (line) => logger.info({}, line),
    logStranger: (line) => warnings.warn('the port for nodes', line),
  });
  const redactor = config.redaction && new Redactor(config.redaction);
  const { promise: failed, resolve: fail } = Promise.withResolvers<Error>();
  // While the store opens, this node leads nothing.
  let opened: TraceStore | null = null;
  const ledTerm = (): Term | null => {
    const status = opened?.cluster.replicaStatus;
    return status?.role === 'leader' ? status.term : null;
  };
  const consumers = config.serviceGraph ? [new ServiceGraph({ ...platform, meters, ledTerm })] : [];
  const store = await TraceStore.open({
    consumers,
    platform,
    transport,
    node: self,
    http: `${tls === null ? 'http' : 'https'}://${formatAddress(config.advertised.http)}`,
    address: formatAddress(config.advertised.peer),
    mode: config.mode,
    members: new Map([...config.cluster].map(([id, address]) => [asNodeId(id), formatAddress(address)])),
    logger,
    limits: config.limits,
    retention: config.retention,
    freeSpaceMin: config.freeSpaceMin,
    archive: config.archive && archiveFor(config, config.archive),
    archiveReader: config.archive && new ReadingProcess({ ...config.archive, directory: join(config.data, 'archive') }),
    redactor,
    signal,
    fatal: fail,
  }).catch((error: unknown) => {
    throw portTaken(error, '--peer', config.peer) ?? error;
  });
  opened = store;
  await removeLeftSpans(config, logger);
  const { limits, corsOrigins } = config;
  const json = new JsonWork({ clock, executor, logger });
  if (redactor !== null)
    meters.counters(
      'what',
      'quorate_redactions_total',
      'What was redacted before spans were stored: attributes removed, attributes hashed, card numbers masked.',
      () => redactor.counts,
    );
  const intake = new Intake({ store, json, limits, meters, warnings });
  const write =
    config.selfTraces === null || config.selfTraces === 'self'
      ? (request: Uint8Array) => store.write(request)
      : spanSender(config.selfTraces, logger);
  const selfTraces = config.selfTraces === null ? null : new SelfTraces({ clock, meters, id: self, write });
  const ports = { http: config.http.port, grpc: config.grpc.port };
  const options: ApiOptions = {
    door: clientsMustProve(auth.door ?? unguardedDoor, { asks: config.tls?.clientCertificates ?? 'none', warnings }),
    audit,
    tls,
    store,
    cluster: store.cluster,
    archive: store.archive,
    deletions: store.deletions,
    redaction: config.redaction,
    intake,
    json,
    meters,
    selfTraces,
    limits,
    executor,
    connectionsMax: Math.floor((openFilesMax() * fixedLimits.connectionsPercentMax) / 100),
    connectionAgeMs: () => spread(config.connectionAgeMs, platform.random),
    clock,
    logger,
    warnings,
    ports,
    corsOrigins,
    prices: priced?.prices,
    signInRoutes: auth.signInRoutes,
  };
  const nats = config.nats === null ? null : await startNats(config.nats, options, store.events);
  const webhook = hook?.webhook ?? null;
  const alerts = config.watchChanges || webhook !== null ? watchChanges(options, store, webhook) : null;
  const httpServer = await createServer(options);
  const grpcServer = createGrpcServer(options);
  let http: Address;
  let grpc: Address;
  try {
    http = await httpServer.listen(config.http).catch((error: unknown) => {
      throw portTaken(error, '--http', config.http) ?? error;
    });
    for (const [tool, address] of Object.entries(config.toolPorts))
      await httpServer.listenBelow(`/${tool}`, address).catch((error: unknown) => {
        throw portTaken(error, `--${tool}-port`, address) ?? error;
      });
    grpc = await grpcServer.listen(config.grpc).catch((error: unknown) => {
      throw portTaken(error, '--grpc', config.grpc) ?? error;
    });
  } catch (error) {
    await Promise.all([httpServer.close(), grpcServer.close(), nats?.close(), alerts?.close()]);
    await store.close();
    throw error;
  }
  const untraceLeaders =
    selfTraces === null ? null : traceLeaders({ id: self, clock, cluster: store.cluster, traces: selfTraces });
  for (const one of followed) one.begin();
  Object.assign(ports, { http: http.port, grpc: grpc.port });
  const peer = transport.address ?? config.peer;
  logger.info(
    { http: formatAddress(http), grpc: formatAddress(grpc), peer: formatAddress(peer), data: config.data },
    'this node has started',
  );
  return {
    http,
    grpc,
    peer,
    failed,
    reread: async () => {
      for (const one of followed) await one.look();
    },
    stop: async () => {
      for (const one of followed) one.close();
      // A leader hands over first. Then no harm is done if the operator loses patience and kills the process.
      await store.leave();
      await Promise.all([httpServer.close(), grpcServer.close(), nats?.close(), alerts?.close()]);
      audit.sumUp();
      untraceLeaders?.();
      selfTraces?.close();
      await Promise.all([json.close(), auditFile?.close()]);
      await store.close();
    },
  };
}

/** New files wait in a directory of this node until they are in a bucket. */
const draftsFolder = 'archive-drafts';

/**
 * A process for the archive that was killed leaves spans in this node's directory, and a deletion would not reach them. Called once the
 * store is open, because then no other node uses the directory.
 */
async function removeLeftSpans({ data }: NodeConfig, logger: Logger): Promise<void> {
  for (const path of [join(data, draftsFolder), join(data, 'archive', searchesFolder)])
    try {
      // The folder stays, because a new writer may be starting.
      for (const name of (await readdir(path).catch(ignoreAbsent)) ?? [])
        await rm(join(path, name), { recursive: true, force: true });
    } catch (error) {
      logger.warn({ error: errorOf(error).message }, `${path} could not be emptied, and may have spans: empty it`);
    }
}

const archiveFor = ({ data }: NodeConfig, { place, everyMs, keep, proofs = false }: ArchiveConfig): ArchiveOptions => ({
  place,
  settings: { everyMs, keep, ...(proofs ? { proofs } : {}) },
  worker: archiveProcess({ place, directory: join(data, draftsFolder) }),
});

/** Few nodes need NATS, so its client is loaded only for them. */
async function startNats(
  config: NatsConfig,
  { cluster, clock, intake, logger, meters }: ApiOptions,
  events: Events,
): Promise<{ readonly close: () => Promise<unknown> }> {
  const { EventPublisher } = await import('./api/nats/event-publisher.ts');
  const { ExportConsumer } = await import('./api/nats/export-consumer.ts');
  const common = { access: config, events, clock, logger };
  const publisher = new EventPublisher({
    ...common,
    subject: config.subject,
    isLeader: () => cluster.replicaStatus?.role === 'leader',
  });
  meters.gauge(
    'quorate_events_lag_entries',
    'Log entries whose events are not published to NATS yet; 0 on nodes that do not lead.',
    () => publisher.lag,
  );
  const { ingest: subject } = config;
  const consumer = subject === null ? null : new ExportConsumer({ ...common, intake, subject });
  return { close: () => Promise.all([publisher.close(), consumer?.close()]) };
}

function watchChanges(
  { clock, logger, meters }: ApiOptions,
  { changes, told }: TraceStore,
  webhook: Webhook | null,
): { readonly close: () => Promise<void> } {
  const alerts = new ChangeAlerts({ changes, told, clock, logger, meters, webhook });
  return {
    close: async () => {
      alerts.close();
      await webhook?.close();
    },
  };
}

function measureAudit(file: AuditFile, meters: Meters): void {
  meters.gauge(
    'quorate_audit_failing',
    '1 while the file of --audit cannot be written. Requests go on; the log says why.',
    () => (file.isFailing ? 1 : 0),
  );
  meters.counter(
    'quorate_audit_lost_lines_total',
    'Lines missing in the file of --audit, because it could not be written for too long.',
    () => file.lost,
  );
}
