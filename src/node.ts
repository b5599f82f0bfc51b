/** Assembles one node from the platform, the peer transport, the trace store and the API, and stops them in order. */
import { toListenError } from './api/http/listen-errors.ts';
import { ServiceGraph } from './api/metrics/service-graph.ts';
import { openApiResources } from './api/startup/api-resources.ts';
import { describeLeaderSettings } from './api/startup/leader-settings.ts';
import { startNodeApi } from './api/startup/node-api.ts';
import {
  createArchiveOptions,
  createArchiveReader,
  removeTemporaryArchiveFiles,
} from './archive/process/archive-processes.ts';
import type { Logger } from './common/logger.ts';
import { computeWorkerUrl } from './common/program-files.ts';
import type { NodeConfig } from './config/node-config.ts';
import { ConfigError } from './config/settings.ts';
import { Redactor } from './otlp/redaction/redactor.ts';
import { type Address, formatAddress } from './platform/pipe.ts';
import type { Platform } from './platform/platform.ts';
import { CrashLoopDetector } from './platform/real/crash-loop-detector.ts';
import { readAvailableMemoryBytes } from './platform/real/memory.ts';
import { RealPipeNetwork } from './platform/real/pipe.ts';
import { openRealPlatform } from './platform/real/platform.ts';
import { computeWorkerCount, readAvailableCores } from './platform/real/worker-count.ts';
import { startWorkerThread } from './platform/real/worker-threads.ts';
import { WorkerPool } from './platform/worker-pool.ts';
import { asNodeId, type Term } from './raft/types.ts';
import { localStoreNames } from './replication/ap/local-log.ts';
import { TcpTransport } from './replication/transport/tcp.ts';
import { TraceStore } from './service/trace-store.ts';
import { WarmUp } from './service/warm-up.ts';
import { packStoreName } from './store/packs/pack-store.ts';
import { computeColumnCacheBytes } from './store/segments/segment-cache.ts';
import { CorruptionError, UnsupportedFormatError } from './store/storage-errors.ts';
import { findWorkerTask } from './worker-tasks.ts';

export interface RunningNode {
  /** The addresses on which the node listens for HTTP, gRPC and peer connections. */
  readonly http: Address;
  readonly grpc: Address;
  readonly peer: Address;
  /** Resolves with the cause if the node stops because of a fatal error. */
  readonly failed: Promise<Error>;
  /** Immediately reloads the watched files, such as certificates. */
  readonly reloadFiles: () => Promise<void>;
  /** Waits up to `limits.stopPatienceMs` for requests in flight, then closes everything. */
  stop(): Promise<void>;
}

/**
 * Starts a node. If the disk is full, waits for space until `signal` is aborted. Rejects with the abort reason, or with
 * an error whose message is meant for the operator.
 */
export async function startNode(config: NodeConfig, logger: Logger, signal?: AbortSignal): Promise<RunningNode> {
  const basePlatform = await openRealPlatform({ dataDir: config.data });
  const platform = { ...basePlatform, compute: createWorkerPool(basePlatform, config, logger) };
  const crashDetector = await CrashLoopDetector.recordStart(config.data, platform.clock.nowMs());
  try {
    if (crashDetector.isCrashLoop) await verifyTablesAfterCrashLoop(crashDetector, { config, platform, logger });
    const node = await startOnPlatform(platform, { config, logger, signal });
    return {
      ...node,
      stop: async () => {
        await node.stop();
        platform.compute.close();
        await crashDetector.recordCleanExit();
      },
    };
  } catch (error) {
    platform.compute.close();
    // A startup failure that is reported as an error does not count as a crash.
    await crashDetector.recordCleanExit();
    throw error;
  }
}

/** Below 2% of the main thread's time, scans and packing are not worth the memory of a thread. */
const inlineBudgetMs = 200;
/** A new worker must load and compile its code, and a stream of deletions would otherwise replace it every second. */
const workerWarmUpMs = 10_000;

function createWorkerPool({ clock, codec, executor }: Platform, config: NodeConfig, logger: Logger): WorkerPool {
  const workerCount = config.workerCount ?? computeWorkerCount(readAvailableCores(), readAvailableMemoryBytes());
  return new WorkerPool({
    clock,
    codec,
    executor,
    workerCount,
    inlineBudgetMs,
    warmUpMs: workerWarmUpMs,
    findTask: findWorkerTask,
    errorClasses: { CorruptionError, UnsupportedFormatError },
    startWorker(listener) {
      logger.debug({ workers: workerCount }, 'starting a worker thread');
      return startWorkerThread(computeWorkerUrl, listener);
    },
    onCrash: (error) => logger.error({ error: error.message }, 'a worker thread crashed, and will be replaced'),
  });
}

/**
 * Verifies the LevelDB tables of a node in a crash loop, because opening a corrupt table would crash it again. A
 * corrupt index is deleted and rebuilt. A corrupt log prevents startup.
 */
async function verifyTablesAfterCrashLoop(
  crashDetector: CrashLoopDetector,
  { config, platform, logger }: { config: NodeConfig; platform: Platform; logger: Logger },
): Promise<void> {
  logger.warn(
    { ends: crashDetector.recentCrashCount },
    'node crashed repeatedly in the last ten minutes; verifying all data files before opening them',
  );
  for (const indexStoreName of ['index', localStoreNames.index] as const) {
    const [indexProblem] = await crashDetector.findCorruptTables(indexStoreName);
    if (indexProblem === undefined) continue;
    logger.warn({ file: indexProblem.file, reason: indexProblem.what }, 'rebuilding the index from the log');
    await platform.disk.destroyKeyValue(indexStoreName);
  }
  for (const logStoreName of ['log', packStoreName] as const) {
    const [logProblem] = await crashDetector.findCorruptTables(logStoreName);
    if (logProblem === undefined) continue;
    throw new Error(
      `the log in ${config.data} is corrupt (${logProblem.file}: ${logProblem.what}), and reading it crashes this node. ` +
        'If the other nodes are running, start this node with an empty data directory to resync from them. Run `quorate verify --data DIR` for details.',
    );
  }
  const [localLogProblem] = await crashDetector.findCorruptTables(localStoreNames.log);
  if (localLogProblem !== undefined)
    throw new Error(
      `the local log is corrupt (${localLogProblem.file}: ${localLogProblem.what}), and reading it crashes this node. ` +
        `Move ${config.data}/${localStoreNames.log} aside and restart the node to continue without its unreplicated spans.`,
    );
}

async function startOnPlatform(
  platform: Platform & { readonly compute: WorkerPool },
  { config, logger, signal }: { config: NodeConfig; logger: Logger; signal: AbortSignal | undefined },
): Promise<RunningNode> {
  const apiResources = await openApiResources(config, platform.clock, logger);
  const { metrics, peerTls, tls, warnings, watchedFiles } = apiResources;
  const self = asNodeId(config.id);
  const transport = new TcpTransport({
    self,
    listen: config.peer,
    ...(config.join === null ? {} : { join: config.join }),
    network: new RealPipeNetwork({ tls: peerTls }),
    clock: platform.clock,
    random: platform.random,
    log: (line) => logger.info({}, line),
    logUnknownPeer: (line) => warnings.warn('the peer port', line),
  });
  const redactor = config.redaction && new Redactor(config.redaction);
  const { promise: failed, resolve: fail } = Promise.withResolvers<Error>();
  // Null while the store is opening. Until then, this node cannot be the leader.
  let openedStore: TraceStore | null = null;
  const getLeaderTerm = (): Term | null => {
    const status = openedStore?.cluster.replicaStatus;
    return status?.role === 'leader' ? status.term : null;
  };
  const isDeleted = (traceId: Uint8Array, tenant: string): boolean =>
    openedStore?.cluster.isDeleted(traceId, tenant) === true;
  const consumers = config.serviceGraph ? [new ServiceGraph({ ...platform, metrics, getLeaderTerm, isDeleted })] : [];
  const hasTenants = (): boolean => apiResources.auth.authorizer?.hasTenants ?? config.trustsTenantHeader;
  const store = await TraceStore.open({
    consumers,
    platform,
    transport,
    node: self,
    httpUrl: `${tls === null ? 'http' : 'https'}://${formatAddress(config.advertised.http)}`,
    address: formatAddress(config.advertised.peer),
    mode: config.mode,
    members: new Map([...config.cluster].map(([id, address]) => [asNodeId(id), formatAddress(address)])),
    logger,
    limits: config.limits,
    retention: config.retention,
    getLeaderSettings: () => describeLeaderSettings(config, apiResources),
    packAfterMs: config.packAfterMs,
    maxFormatLevel: config.maxFormatLevel,
    columnCacheBytes: config.columnCacheBytes ?? computeColumnCacheBytes(readAvailableMemoryBytes()),
    freeSpaceMin: config.freeSpaceMin,
    archive: config.archive && {
      ...createArchiveOptions(config.archive, config.data, logger),
      hasTenants,
      queryRules: apiResources.archiveRules,
    },
    archiveReader: config.archive && createArchiveReader(config.archive, config.data, logger),
    redactor,
    hasAuth: config.auth !== null,
    requiresClientCertificates: config.tls?.clientCertificates === 'required',
    hasTenants,
    policyConfirmations: config.policyConfirmations,
    logs: config.logs,
    signal,
    fatal: fail,
  }).catch((error: unknown) => {
    if (error instanceof UnsupportedFormatError && config.maxFormatLevel !== null)
      throw new ConfigError(
        `--max-format-level is ${config.maxFormatLevel}, but the data in ${config.data} is already at ${error.format}, which cannot be lowered: remove the flag`,
      );
    throw toListenError(error, '--peer', config.peer) ?? error;
  });
  openedStore = store;
  await removeTemporaryArchiveFiles(config.data, logger);
  const api = await startNodeApi(config, { platform, logger, resources: apiResources, store, redactor }).catch(
    async (error: unknown) => {
      await store.close();
      throw error;
    },
  );
  for (const file of watchedFiles) file.startWatching();
  const warmUp = new WarmUp({
    store,
    clock: platform.clock,
    logger,
    startWorkers: () => platform.compute.leaveMainThread(),
  });
  warmUp.schedule(0);
  // The next of a stream of purges would end the new workers again.
  platform.compute.onReset = () => warmUp.schedule(2 * workerWarmUpMs);
  const { http, grpc } = api;
  const peer = transport.address ?? config.peer;
  logger.info(
    { http: formatAddress(http), grpc: formatAddress(grpc), peer: formatAddress(peer), data: config.data },
    'node started',
  );
  return {
    http,
    grpc,
    peer,
    failed,
    reloadFiles: async () => {
      for (const file of watchedFiles) await file.reload();
    },
    stop: async () => {
      warmUp.stop();
      for (const file of watchedFiles) file.close();
      // Transfer leadership first, so that the cluster already has a new leader if this process is killed during a slow
      // shutdown.
      await store.prepareToStop();
      await api.close();
      await store.close();
    },
  };
}
