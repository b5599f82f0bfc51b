/** Assembles one node from the platform, the peer transport, the trace store and the API, and stops them in order. */
import { toListenError } from './api/http/listen-errors.ts';
import { ServiceGraph } from './api/metrics/service-graph.ts';
import { localStores } from './replication/ap/own-log.ts';
import type { NodeConfig } from './config/node-flags.ts';
import type { Logger } from './common/logger.ts';
import { Redactor } from './otlp/redaction/redactor.ts';
import { type Address, formatAddress } from './platform/pipe.ts';
import { RealPipeNetwork } from './platform/real/pipe.ts';
import type { Platform } from './platform/platform.ts';
import { openRealPlatform } from './platform/real/platform.ts';
import { CrashLoopDetector } from './platform/real/crash-loop-detector.ts';
import { asNodeId, type Term } from './raft/types.ts';
import { TraceStore } from './service/trace-store.ts';
import { TcpTransport } from './replication/transport/tcp.ts';
import { openApiResources } from './api/startup/api-resources.ts';
import { startNodeApi } from './api/startup/node-api.ts';
import {
  createArchiveOptions,
  createArchiveReader,
  removeTemporaryArchiveFiles,
} from './archive/process/archive-processes.ts';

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
  const record = await CrashLoopDetector.recordStart(config.data, platform.clock.nowMs());
  try {
    if (record.isCrashLoop) await checkTables(record, { config, platform, logger });
    const node = await startOn(platform, { config, logger, signal });
    return {
      ...node,
      stop: async () => {
        await node.stop();
        await record.recordCleanExit();
      },
    };
  } catch (error) {
    // The start failed with an error message, so it does not count as a crash.
    await record.recordCleanExit();
    throw error;
  }
}

/**
 * Checks the files of a node that keeps crashing, because LevelDB would crash it again at damaged ones. A damaged index
 * is deleted and rebuilt. With a damaged log the node does not start.
 */
async function checkTables(
  record: CrashLoopDetector,
  { config, platform, logger }: { config: NodeConfig; platform: Platform; logger: Logger },
): Promise<void> {
  logger.warn(
    { ends: record.recentCrashes },
    'this node crashed several times in the last ten minutes, so it checks all its files before it opens them',
  );
  for (const index of ['index', localStores.index] as const) {
    const [inIndex] = await record.findCorruptTables(index);
    if (inIndex === undefined) continue;
    logger.warn(
      {},
      `the index is rebuilt from the log, because its file ${inIndex.file} is damaged (${inIndex.what}); no action is needed`,
    );
    await platform.disk.destroyKeyValue(index);
  }
  const [inLog] = await record.findCorruptTables('log');
  if (inLog !== undefined)
    throw new Error(
      `the log in ${config.data} is damaged (${inLog.what} in file ${inLog.file}), and this node crashes when it reads it. ` +
        'If the other nodes run, start this node with an empty --data: they send it all spans. `quorate verify --data DIR` shows the damage.',
    );
  const [inOwnLog] = await record.findCorruptTables(localStores.log);
  if (inOwnLog !== undefined)
    throw new Error(
      `the log of spans that only this node may have is damaged (${inOwnLog.what} in file ${inOwnLog.file}), and this node crashes when it reads it. ` +
        `Move ${config.data}/${localStores.log} elsewhere and start the node: it goes on without the spans that had not been copied.`,
    );
}

async function startOn(
  platform: Platform,
  { config, logger, signal }: { config: NodeConfig; logger: Logger; signal: AbortSignal | undefined },
): Promise<RunningNode> {
  const resources = await openApiResources(config, platform.clock, logger);
  const { meters, peerTls, tls, warnings, watchedFiles } = resources;
  const self = asNodeId(config.id);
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
    archive: config.archive && createArchiveOptions(config.archive, config.data),
    archiveReader: config.archive && createArchiveReader(config.archive, config.data),
    redactor,
    signal,
    fatal: fail,
  }).catch((error: unknown) => {
    throw toListenError(error, '--peer', config.peer) ?? error;
  });
  opened = store;
  await removeTemporaryArchiveFiles(config.data, logger);
  const api = await startNodeApi(config, { platform, logger, resources, store, redactor }).catch(
    async (error: unknown) => {
      await store.close();
      throw error;
    },
  );
  for (const file of watchedFiles) file.begin();
  const { http, grpc } = api;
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
      for (const file of watchedFiles) await file.look();
    },
    stop: async () => {
      for (const file of watchedFiles) file.close();
      // A leader hands over first. Then no harm is done if the operator loses patience and kills the process.
      await store.leave();
      await api.close();
      await store.close();
    },
  };
}
