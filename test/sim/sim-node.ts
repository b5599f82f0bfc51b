/** One simulated machine. Its disk and clock outlive its processes, and each boot opens a new TraceStore. */
import type { ArchiveOptions } from '../../src/archive/archiver.ts';
import { toError } from '../../src/common/errors.ts';
import { limits, type Tuning } from '../../src/common/limits.ts';
import { silentLogger, type Logger } from '../../src/common/logger.ts';
import { type FormatRange, supportedFormatLevels } from '../../src/raft/format-level.ts';
import { asNodeId, type Entry, type Mode, type NodeId } from '../../src/raft/types.ts';
import { TraceStore } from '../../src/service/trace-store.ts';
import { createTestConsumer } from '../support/log-consumer.ts';
import { type DiskObserver, DiskView } from './disk-view.ts';
import { type SimLinks, type TransportObserver, ObservedTransport, refuseTransfers } from './links.ts';
import { ObservedSegmentCache, type SegmentEvent } from './observed-segments.ts';
import { ClockSkew, SimClock } from './platform/clock.ts';
import { simCodec } from './platform/codec.ts';
import { SimCompute } from './platform/compute.ts';
import { SimDiskState } from './platform/disk-state.ts';
import type { CrashKind } from './platform/disk-io.ts';
import { SimDisk } from './platform/disk.ts';
import { SimExecutor } from './platform/executor.ts';
import { SimProcess } from './platform/process.ts';
import type { SimRandom } from './platform/random.ts';
import type { SimScheduler } from './platform/scheduler.ts';
import type { SimPolicy } from './sim-policy.ts';

export interface SimNodeOptions {
  readonly id: NodeId;
  readonly members: readonly NodeId[];
  readonly scheduler: SimScheduler;
  readonly random: SimRandom;
  readonly links: SimLinks;
  readonly retention: SimRetention;
  /** Use the production block size. Otherwise blocks are so small that most exports with dozens of spans are split. */
  readonly hasLargeBlocks: boolean;
  /** Whether the node rewrites old entries as columnar packs. Even then, one boot in ten has packing disabled. */
  readonly hasPacks: boolean;
  /** Whether the node refuses whole packs and state transfers, so that it catches up entry by entry. */
  readonly refusesTransfers?: boolean;
  /** The value of `--mode`. */
  readonly mode: Mode;
  readonly logger?: Logger;
  /** Creates the archive options for one boot, or returns null if there is no archive. */
  readonly archive?: ((process: SimProcess, random: SimRandom) => ArchiveOptions | null) | undefined;
  readonly policy?: SimPolicy | null;
  readonly observer: NodeObserver;
}

/** Retention limits of the log. */
export interface SimRetention {
  readonly ageMs: number | null;
  readonly bytes: number | null;
}

export interface NodeObserver extends TransportObserver, DiskObserver {
  onApplied(node: NodeId, boot: string, entry: Entry): void;
  onSegmentEvent(event: SegmentEvent): void;
  /** Called when the node has stopped because of an error. */
  onFatal(node: SimNode, error: Error): void;
}

/** One run of the node's process. */
export interface Boot {
  /** Unique across all boots of all nodes. */
  readonly name: string;
  readonly process: SimProcess;
  readonly disk: SimDisk;
  readonly isPacking: boolean;
  /** The number of packs in a full run. */
  readonly runPacks: number;
  readonly compute: SimCompute;
  readonly segments: ObservedSegmentCache;
  /** Null until the data directory has been opened. */
  store: TraceStore | null;
}

/** Small, so that much of a log lies below the tail that is verified at startup. */
export const verifiedTailBytes = 4_096;
/** Maximum tolerated clock difference. Far below the default, because a run lasts only about a minute. */
export const clockToleranceMs = 1_000;
/** Scaled down, so that most traces are read in several pages and exports are split across blocks. */
const smallLimits = {
  lookupBlocksMax: 24,
  // Short enough that the last `archive` entry is often still unapplied at the next poll (rule J2 in docs/protocol.md).
  archivePollMs: 50,
  archiveExpireEveryMs: 1_000,
  archiveRawBytesMax: 16_384,
  archiveSnapshotEntriesMin: 16,
  archiveSnapshotPartBytes: 8_192,
  // Longer than the delay of any late upload.
  archiveSweepAfterMs: 16_000,
  blockRawBytesTarget: 2_048,
  indexFlushEntries: 24,
  logVerifyBytes: verifiedTailBytes,
  scrubRestMs: 5_000,
  scrubRunIndexDelayMs: 1_000,
  clockToleranceMs,
  transferTimeoutMs: 1_500,
  trimEveryMs: 1_500,
  retentionWindowBytesMin: 500,
};

export const maxUnflushedEntries = 2 * smallLimits.indexFlushEntries;
export const maxPackAfterMs = 4_000;

/** Each boot has its own settings, so pack boundaries differ between nodes, and some ranges are not worth packing. */
function drawPacking(
  random: SimRandom,
): Partial<Tuning> & Pick<Tuning, 'runPacks'> & { readonly packAfterMs: number | null } {
  return {
    packAfterMs: random.chance(0.1) ? null : random.between(100, maxPackAfterMs),
    packEntriesMax: random.pick([3, 8, 16, 32]),
    packRawBytesTarget: random.pick([8_192, 32_768]),
    packRoundBytes: random.pick([4_096, 16_384, 65_536]),
    packBacklogBytesMax: 8_192,
    packPollMs: 250,
    edgeTablePollMs: 250,
    // The simulated codec does not compress, so a pack can be larger than its entries.
    packSavingsPercentMin: random.pick([-1_000, -1_000, 25, 40]),
    transferChunkBytes: random.pick([4_096, 16_384, 65_536]),
    runPacks: random.pick([1, 2, 3, 5]),
    // With 0, the node builds and replaces short runs under load too.
    shortRunIdleMs: random.pick([0, 0, 300, 2_000]),
  };
}

/** The smallest cache holds hardly anything, and the smallest key table only the spans of the last two blocks. */
function drawScanning(random: SimRandom): Pick<Tuning, 'recentSpanKeysMin'> & { readonly columnCacheBytes: number } {
  return {
    columnCacheBytes: random.pick([8_192, 65_536, 262_144, limits.columnCacheBytesMin]),
    recentSpanKeysMin: random.pick([1, 16, 128, limits.recentSpanKeysMin]),
  };
}

export class SimNode {
  /** Whether a task can crash its worker twice, which fails the query. Single crashes continue after the faults end. */
  failsTasks = true;
  readonly id: NodeId;
  readonly disk: SimDiskState;
  /** The durable state of `disk`, decoded for the checkers. */
  readonly view: DiskView;
  readonly skew = new ClockSkew();
  /** The format levels that this machine's binary reads. A change takes effect at the next start. */
  formats: FormatRange = supportedFormatLevels;
  readonly #options: SimNodeOptions;
  #boot: Boot | null = null;
  #bootCount = 0;
  #stoppingBoot: Boot | null = null;

  constructor(options: SimNodeOptions) {
    this.#options = options;
    this.id = asNodeId(options.id);
    this.disk = new SimDiskState(options.random.fork('disk'));
    this.view = new DiskView(this.disk, options.observer);
  }

  get boot(): Boot | null {
    return this.#boot;
  }

  /** The store, or null unless the process is running and has opened it. */
  get store(): TraceStore | null {
    return this.#boot?.store ?? null;
  }

  /** True if the node is ready and reports that it has purged every deletion known to it. */
  get reportsPurged(): boolean {
    const { store } = this;
    if (store?.ready !== true) return false;
    const latestDeletion = store.deletions.completedDeletions.at(-1);
    const statuses = latestDeletion && store.deletions.getNodeStatuses(latestDeletion.deletion);
    return statuses?.find(({ id }) => id === this.id)?.state === 'clean';
  }

  /** True between a request to stop and the end of the process. */
  get isStopping(): boolean {
    return this.#stoppingBoot !== null && this.#stoppingBoot === this.#boot;
  }

  start(): void {
    if (this.#boot !== null) return;
    this.#bootCount += 1;
    this.disk.hasWriteFailed = false;
    const { scheduler, random, links, members, retention, hasLargeBlocks, hasPacks, mode, logger, observer, archive } =
      this.#options;
    const process = new SimProcess(scheduler);
    const name = `${this.id}.${this.#bootCount}`;
    const bootRandom = random.fork(name);
    const disk = new SimDisk(this.disk, process, bootRandom.fork('disk'));
    const { packAfterMs, ...packTuning } = drawPacking(bootRandom.fork('packs'));
    const isPacking = hasPacks && packAfterMs !== null;
    const { columnCacheBytes, ...scanTuning } = drawScanning(bootRandom.fork('scans'));
    const segments = new ObservedSegmentCache(columnCacheBytes, (event) => observer.onSegmentEvent(event));
    const clock = new SimClock(process, this.skew);
    const workerRandom = bootRandom.fork('workers');
    const compute = new SimCompute(process, clock, workerRandom, { inlineBudgetMs: 5 * workerRandom.below(2) });
    compute.threads.shouldCrash = ({ hasCrashed }) => workerRandom.below(25) === 0 && (!hasCrashed || this.failsTasks);
    compute.threads.onCrash = () => observer.onSegmentEvent('worker crashed');
    const boot: Boot = {
      name,
      process,
      compute,
      disk,
      isPacking,
      runPacks: packTuning.runPacks,
      segments,
      store: null,
    };
    this.#boot = boot;
    const fail = (error: Error): void => {
      if (!process.alive) return;
      this.crash('process');
      observer.onFatal(this, error);
    };
    const { lookupBlocksMax, ...smallTuning } = smallLimits;
    const archiveOptions = archive?.(process, bootRandom.fork('archive')) ?? null;
    const tuning = {
      ...smallTuning,
      ...packTuning,
      ...scanTuning,
      ...(hasLargeBlocks ? { blockRawBytesTarget: limits.blockRawBytesTarget } : {}),
      archiveMarginMs: (archiveOptions?.settings.keep.length ?? 0) > 0 ? 500 : 0,
    };
    const joinThrough = members.length > 0 ? null : asNodeId('n1');
    const transport = links.createTransport(this.id, process, bootRandom.fork('transport'), joinThrough);
    const opened = TraceStore.open({
      platform: {
        clock,
        compute,
        random: bootRandom.fork('random'),
        codec: simCodec,
        executor: new SimExecutor(process, bootRandom.fork('executor')),
        disk,
      },
      transport: new ObservedTransport(
        this.#options.refusesTransfers === true ? refuseTransfers(transport) : transport,
        process,
        observer,
      ),
      node: this.id,
      httpUrl: `http://${this.id}`,
      address: `${this.id}:4319`,
      members: new Map(members.map((id) => [id, `${id}:4319`])),
      logger: logger ?? silentLogger,
      tuning,
      retention,
      packAfterMs: isPacking ? packAfterMs : null,
      segments,
      archive: archiveOptions,
      mode,
      formats: this.formats,
      ...this.#options.policy?.createOptions(this.id, bootRandom.fork('policy')),
      limits: { ...limits, lookupBlocksMax },
      consumers: [
        createTestConsumer((entry) => {
          if (!process.alive) return;
          observer.onApplied(this.id, name, entry);
          process.crashPoint('after an entry was applied');
        }),
      ],
      fatal: fail,
    });
    opened.then((store) => {
      boot.store = store;
    }, fail);
  }

  /** Simulates kill -9 or a power loss. The seed decides which operations in flight take effect. */
  crash(kind: CrashKind): void {
    const boot = this.#boot;
    if (boot === null) return;
    this.#boot = null;
    boot.disk.crash(kind);
    this.#options.links.onCrash(this.id, boot.process, kind);
  }

  /** Simulates SIGTERM: closes the store, then ends the process. Resolves once the process is gone. */
  async stop(): Promise<void> {
    const boot = this.#boot;
    if (boot?.store == null) {
      this.crash('process');
      return;
    }
    this.#stoppingBoot = boot;
    try {
      await boot.store.close();
    } catch (error) {
      if (boot.process.alive) this.#options.observer.onFatal(this, toError(error));
    }
    if (this.#boot === boot) this.crash('process');
  }
}
