/**
 * Enforces legal holds on the log (rule J10 in docs/protocol.md): a block with spans of a held trace is neither skipped
 * nor trimmed unless the archive has those spans. The check at the time of a trim is the one that counts, because holds
 * also come from recoveries and older versions, and files can be lost at any time.
 */
import { maskLegalHoldFileNames } from '../common/archive-faults.ts';
import { QuorateError, toError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import { withTimeout } from '../platform/timers.ts';
import { asIndex, type LogIndex } from '../raft/types.ts';
import type { TrimGuard, TrimPermit } from '../replication/maintenance/retention.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import { computeFingerprint } from '../store/blocks/fingerprint.ts';
import type { Hold } from '../store/log/archive-record.ts';
import { NotInLogError } from '../store/log/block-log.ts';
import { getHoldTenant, type HeldTrace, listHeldTraces } from '../store/log/hold-list.ts';
import type { ArchiveReader } from './archive-reader.ts';
import { getAppliedArchiveState } from './archive-state.ts';
import type { FileContentKind } from './file-name.ts';
import { findContentKinds, findUnarchivedBlock } from './unarchived-blocks.ts';
import { getOwnership } from './ownership.ts';

type LogRange = Readonly<Record<'first' | 'last', LogIndex>>;

/** Why retention cannot pass `index`. Times are monotonic. */
interface Obstacle {
  readonly index: LogIndex;
  /** Null if the entry is known to have the only copy of held spans. */
  readonly error: string | null;
  /** If true, no archive file counted as a copy. */
  readonly awaitsTakeOver: boolean;
  readonly sinceMs: number;
  readonly recheckAtMs: number;
  readonly isCurrent: () => boolean;
}

const lookupConcurrency = 64;

const pinnedMessage =
  "retention is paused, because the log has the only copy of spans under a legal hold. The leader's log output names the trace: save it with `quorate trace get`, and release the hold";
const takeOverMessage =
  'retention is paused at spans under a legal hold until this cluster owns its archive: complete `quorate archive take-over`';

export class HoldGuard implements TrimGuard {
  readonly #node: RaftNode;
  readonly #reader: ArchiveReader | null;
  #obstacle: Obstacle | null = null;

  /** `reader` is null without --archive. */
  constructor(node: RaftNode, reader: ArchiveReader | null) {
    this.#node = node;
    this.#reader = reader;
  }

  /** Null unless this node is the leader and holds are delaying retention. Names no trace, as any reader can see it. */
  get delay(): { readonly lagMs: number; readonly failure: string; readonly alarm: string | null } | null {
    const { group, context } = this.#node;
    if (group?.replica.status.role !== 'leader' || this.#obstacle === null) return null;
    const { index, error, awaitsTakeOver, sinceMs } = this.#obstacle;
    if (index <= group.replica.base.position.index) return null;
    const lagMs = Math.round(context.platform.clock.monotonicMs() - sinceMs);
    const alarm = awaitsTakeOver ? takeOverMessage : pinnedMessage;
    if (error === null) return { lagMs, failure: alarm, alarm };
    const failure = `cannot confirm that held traces are archived: ${maskLegalHoldFileNames(error)}`;
    return { lagMs, failure, alarm: null };
  }

  /** Whether the log has spans of the trace that are not in the archive, and will not be added to it. */
  async hasUnarchivedSpans(trace: HeldTrace): Promise<boolean> {
    const archive = getAppliedArchiveState(this.#node);
    if (archive === null) return false;
    await this.#node.context.archiveJournal.loadThrough(archive);
    for await (const [, blocks] of findBlocks(this.#node, [trace], this.#getRangeThrough(archive.to)))
      return (await this.#findUnarchivedBlock(trace, blocks, false)) !== null;
    return false;
  }

  async checkTrim(endIndex: LogIndex): Promise<TrimPermit> {
    const { archiveJournal, limits: nodeLimits, logger, platform } = this.#node.context;
    const [previous, range] = [this.#obstacle, this.#getRangeThrough(endIndex)];
    const isRecent = previous !== null && platform.clock.monotonicMs() < previous.recheckAtMs;
    if (isRecent && previous.isCurrent()) return { through: asIndex(0), isCurrent: previous.isCurrent };
    const isCurrent = this.#watchHolds();
    const found = await this.#findObstacle(range).catch((error: unknown) => ({
      index: range.first,
      error: toError(error).message,
    }));
    const nowMs = platform.clock.monotonicMs();
    const isNew = previous === null || previous.index < range.first;
    if (found !== null && (isNew || found.index !== previous.index))
      logger.warn({ ...found }, 'retention is paused by a legal hold');
    const times = { sinceMs: isNew ? nowMs : previous.sinceMs, recheckAtMs: nowMs + nodeLimits.trimEveryMs };
    const awaitsTakeOver = getOwnership(archiveJournal.entries) !== 'owned';
    this.#obstacle = found && { ...found, ...times, awaitsTakeOver, isCurrent };
    return { through: found === null ? endIndex : asIndex(found.index - 1), isCurrent };
  }

  /** Returns a predicate that is true for as long as the holds are known to be unchanged. */
  #watchHolds(): () => boolean {
    const { archiveJournal } = this.#node.context;
    const [initialState, { holds }] = [getAppliedArchiveState(this.#node), archiveJournal];
    return () => {
      const state = getAppliedArchiveState(this.#node);
      if (state?.newest.index === initialState?.newest.index) return true;
      return state !== null && archiveJournal.hasLoaded(state) && archiveJournal.holds === holds;
    };
  }

  #getRangeThrough(last: LogIndex): LogRange {
    return { first: asIndex(this.#node.requireGroup().replica.base.position.index + 1), last };
  }

  async #findObstacle(range: LogRange): Promise<(HeldTrace & Pick<Obstacle, 'index' | 'error'>) | null> {
    const { archiveJournal } = this.#node.context;
    const archive = getAppliedArchiveState(this.#node);
    if (archive === null) return null;
    await archiveJournal.loadThrough(archive);
    let obstacle: (HeldTrace & Pick<Obstacle, 'index' | 'error'>) | null = null;
    for await (const [trace, blocks] of findBlocks(this.#node, listHeldTraces(archiveJournal.holds), range)) {
      const limit: number = obstacle?.index ?? Infinity;
      const earlierBlocks = blocks.filter((block) => block < limit);
      try {
        const index: LogIndex | null = await this.#findUnarchivedBlock(trace, earlierBlocks, true);
        if (index !== null) obstacle = { ...trace, index, error: null };
      } catch (error) {
        obstacle = { ...trace, index: earlierBlocks[0] ?? range.first, error: toError(error).message };
      }
    }
    return obstacle;
  }

  #findUnarchivedBlock(trace: HeldTrace, blocks: readonly LogIndex[], isFinal: boolean): Promise<LogIndex | null> {
    const { archiveJournal, platform } = this.#node.context;
    // Until a take-over, the previous owner can remove any file, and may not know of the hold.
    const canRelyOnFiles = !isFinal || getOwnership(archiveJournal.entries) === 'owned';
    const search = findUnarchivedBlock({
      traceId: Buffer.from(trace.traceId, 'hex'),
      tenant: getHoldTenant(trace),
      blocks,
      entries: canRelyOnFiles ? archiveJournal.entries : [],
      reader: this.#reader,
      readsAllFiles: isFinal && this.#reader !== null,
      readBlockKinds: (block) => readBlockKinds(this.#node, trace, block),
    });
    return withTimeout(platform.clock, search, {
      timeoutMs: limits.archiveReadMs,
      createError: () => new QuorateError('unavailable', 'timed out reading the archive: retry later'),
    });
  }
}

/** Returns the holds whose traces have spans or log records in the range. */
export async function findHoldsInRange(node: RaftNode, range: LogRange): Promise<readonly Hold[]> {
  const affectedHolds: Hold[] = [];
  for await (const [hold, blocks] of findBlocks(node, node.context.archiveJournal.holds, range))
    for (const block of blocks)
      if ((await readBlockKinds(node, hold, block)).size > 0) {
        affectedHolds.push(hold);
        break;
      }
  return affectedHolds;
}

/** Yields the traces that may have blocks in the range. The trace index does not distinguish tenants. */
async function* findBlocks<Trace extends HeldTrace>(
  node: RaftNode,
  traces: readonly Trace[],
  range: LogRange,
): AsyncGenerator<readonly [Trace, readonly LogIndex[]], void, undefined> {
  const { index } = node.requireGroup();
  for (let start = 0; start < traces.length; start += lookupConcurrency) {
    if (start > 0) await node.context.platform.executor.nextTurn();
    const lookups = traces.slice(start, start + lookupConcurrency).map(async (trace) => {
      const blocks = await index.lookup(computeFingerprint(Buffer.from(trace.traceId, 'hex')), undefined, [range]);
      return [trace, blocks.filter((block) => block >= range.first && block <= range.last)] as const;
    });
    yield* (await Promise.all(lookups)).filter(([, blocks]) => blocks.length > 0);
  }
}

/** An unreadable block is assumed to have spans of the trace. */
async function readBlockKinds(
  { context: { logReader, platform } }: RaftNode,
  trace: HeldTrace,
  block: LogIndex,
): Promise<ReadonlySet<FileContentKind>> {
  try {
    return findContentKinds(await logReader.tryReadRange(block, block, 0), platform.codec, {
      traceId: Buffer.from(trace.traceId, 'hex'),
      tenant: getHoldTenant(trace),
    });
  } catch (error) {
    return new Set(error instanceof NotInLogError ? [] : ['spans']);
  }
}
