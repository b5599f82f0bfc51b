/** Applies duplicate marks to a scan, so that it visits a resent span once (rule S7 in docs/protocol.md). */
import type { SpanFields } from '../../otlp/span-fields.ts';
import { hashSpanContents } from '../../otlp/span-versions.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import type { BlockMarks, DuplicateCounts } from '../../store/index/duplicate-marks.ts';
import { addToCount } from '../counts.ts';
import { listConjuncts, type SpanCondition } from '../language/query.ts';
import type { ViewDuplicates, ViewWindow } from '../read-view.ts';
import type { MarkedBlock } from '../tasks/scan-protocol.ts';
import type { CandidateBlock } from './candidate-blocks.ts';

interface WindowState extends Omit<ViewDuplicates, 'counts'> {
  readonly countsByBlock: ReadonlyMap<LogIndex, DuplicateCounts>;
  readonly reroutedByBlock: ReadonlyMap<LogIndex, number>;
}

/** Each running task needs the marks of one window at a time. */
const maxWindowsWithMarks = 16;

export class DuplicateFilter {
  /**
   * Copies can differ in their writer. If the condition reads it, the first copy may not match although a later one
   * does, so only copies from the same writer are hidden. That is exact if the condition selects one writer.
   */
  readonly #writers: 'ignored' | 'one' | 'several';
  readonly #keepsVersions: boolean;
  readonly #states = new Map<ViewWindow, WindowState>();
  readonly #joinedMatches = new Set<string>();
  readonly #recentMarks = new BoundedCache<WindowState, ReturnType<WindowState['readMarks']>>(maxWindowsWithMarks);

  constructor(condition: SpanCondition, { keepsVersions = false }: { readonly keepsVersions?: boolean | undefined }) {
    this.#keepsVersions = keepsVersions;
    this.#writers = !readsWriter(condition) ? 'ignored' : selectsOneWriter(condition) ? 'one' : 'several';
  }

  /** Must precede the other calls for the blocks of a window. It may wait for the window to be marked. */
  async load(window: ViewWindow): Promise<void> {
    if (this.#states.has(window)) return;
    const { counts, ...duplicates } = await window.readDuplicates();
    const reroutedByBlock = new Map<LogIndex, number>();
    for (const { block, spanCount } of window.reroutedSpans) addToCount(reroutedByBlock, block, spanCount);
    const countsByBlock = new Map(counts.map((blockCounts) => [blockCounts.block, blockCounts]));
    this.#states.set(window, { ...duplicates, countsByBlock, reroutedByBlock });
  }

  /**
   * Returns false if a copy of this span has matched before. Marks cannot show that if the condition selects one writer,
   * because a log record from that writer makes the copies of all writers match.
   */
  addJoinedMatch(scope: BlockScope, bytes: Buffer, { start, end }: SpanFields): boolean {
    if (this.#writers !== 'one') return true;
    const { size } = this.#joinedMatches;
    return this.#joinedMatches.add(hashSpanContents(scope, bytes.subarray(start, end))).size > size;
  }

  #getState(window: ViewWindow): WindowState {
    return this.#states.get(window) as WindowState;
  }

  /** Returns an upper bound on the spans of a block that have a copy in this cluster, but are not hidden. */
  countUnresolved({ window, index }: Pick<CandidateBlock, 'window' | 'index'>): number {
    const { markedThrough, countsByBlock } = this.#getState(window);
    if (index > markedThrough) return Infinity;
    const counts = countsByBlock.get(index);
    return counts === undefined ? 0 : counts.uncertainCount + (this.#writers === 'several' ? counts.markCount : 0);
  }

  /** Like `countUnresolved`, including the spans that another cell may also have. */
  countUncertain(block: Pick<CandidateBlock, 'window' | 'index'>): number {
    return this.countUnresolved(block) + (this.#getState(block.window).reroutedByBlock.get(block.index) ?? 0);
  }

  /** Returns an upper bound on the spans of a block that are hidden. */
  countMarks({ window, index }: Pick<CandidateBlock, 'window' | 'index'>): number {
    return this.#getState(window).countsByBlock.get(index)?.markCount ?? 0;
  }

  /** Whether all entries of a window have been searched for copies. */
  isMarked(window: ViewWindow): boolean {
    return this.#getState(window).markedThrough >= window.last;
  }

  /** Lists the blocks of a marked window that have marks or uncertain spans. */
  listAffectedBlocks(window: ViewWindow): LogIndex[] {
    const { countsByBlock, reroutedByBlock } = this.#getState(window);
    const blocks = new Set([...countsByBlock.keys(), ...reroutedByBlock.keys()]);
    return [...blocks].filter((index) => index >= window.first && index <= window.last);
  }

  listMarkedBlocks(blocks: readonly CandidateBlock[]): MarkedBlock[] {
    const rules = { isPerWriter: this.#writers !== 'ignored', keepsVersions: this.#keepsVersions };
    return blocks
      .filter((block) => this.countMarks(block) > 0)
      .map((block) => {
        const { version, expiredThrough, onMarksApplied } = this.#getState(block.window);
        onMarksApplied?.();
        return { index: block.index, version: `${this.countMarks(block)} ${version}`, expiredThrough, ...rules };
      });
  }

  async readMarks({ window, index }: CandidateBlock): Promise<BlockMarks['marks']> {
    const state = this.#getState(window);
    const blocks = await this.#recentMarks.getOrCreate(state, state.readMarks);
    return blocks?.find(({ block }) => block === index)?.marks ?? [];
  }
}

const readsWriter = (condition: SpanCondition): boolean =>
  'operands' in condition ? [condition.operands].flat().some(readsWriter) : condition.kind === 'writer';

const selectsOneWriter = (condition: SpanCondition): boolean =>
  condition.kind === 'and'
    ? listConjuncts(condition).some(selectsOneWriter)
    : condition.kind === 'writer' && condition.test.kind === 'equals';
