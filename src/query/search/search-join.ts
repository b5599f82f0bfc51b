/**
 * Finds the candidates of a search whose matches are rare. It joins the remaining time range, newest first, and drops
 * the traces that cannot match, so that the search need not read them.
 */
import { QuorateError } from '../../common/errors.ts';
import { getJoinSource } from '../join/trace-join.ts';
import { TraceTable } from '../join/trace-table.ts';
import { countProbes, type JoinQuery, measureVerdictBytes, TraceVerdicts } from '../join/trace-verdicts.ts';
import type { ReadView, TraceIdPage } from '../read-view.ts';
import { intersectTimeRanges, type TimeRangeNs } from '../time/time-range.ts';
import { withoutRelativeTests } from '../language/relatives.ts';

/** The traces that a search has read so far on its page. */
export interface SearchEffort {
  matchCount: number;
  rejectedCount: number;
}

/** A lookup through a gateway costs a request to every cell. */
const minRejectedTraces = { local: 256, remote: 32 };
const minRejectionsPerMatch = 4;
/** Bounds the search's queue. */
const maxQueuedTraces = 8_192;
/** A join takes this many times the candidates that would fill the page, because they cost far less than lookups. */
const candidateHeadroom = 64;
/** A scan reports whole runs, so a smaller table might not advance. */
const minCandidates = 65_536;
/** The share of the remaining time at which each phase ends, so that some matches can still be read. */
const phaseEnds = { collect: 0.4, probe: 0.8 };

export class SearchJoin {
  readonly #view: ReadView;
  readonly #query: JoinQuery;
  readonly #effort: SearchEffort;

  static areMatchesRare({ matchCount, rejectedCount }: SearchEffort): boolean {
    return rejectedCount >= minRejectionsPerMatch * matchCount;
  }

  static isWorthwhile(effort: SearchEffort, { remote }: ReadView): boolean {
    const minCount = minRejectedTraces[remote === undefined ? 'local' : 'remote'];
    return effort.rejectedCount >= minCount && SearchJoin.areMatchesRare(effort);
  }

  constructor(view: ReadView, query: JoinQuery, effort: SearchEffort) {
    this.#view = view;
    this.#query = query;
    this.#effort = effort;
  }

  /** Joins as much of `time` as fits. Resolves with null if it cannot advance, so that the search must go on alone. */
  async findNext(time: TimeRangeNs, limit: number, deadlineMs: number): Promise<TraceIdPage | null> {
    const { matchCount, rejectedCount } = this.#effort;
    const neededCount = (Math.max(1, limit - matchCount) * rejectedCount) / (matchCount + 1);
    const wantedSize = Math.max(minCandidates, candidateHeadroom * neededCount);
    const maxSize = Math.min(wantedSize, getJoinSource(this.#view).maxTraces);
    const table = new TraceTable(this.#view.memory, maxSize, measureVerdictBytes(this.#query));
    try {
      return await this.#join(table, time, deadlineMs);
    } catch (error) {
      // A short search can do without the memory. A long one waits for it, and restarts.
      const isOverloaded = error instanceof QuorateError && error.code === 'overloaded';
      if (isOverloaded && this.#view.progress === undefined) return null;
      throw error;
    } finally {
      table.release();
    }
  }

  async #join(table: TraceTable, time: TimeRangeNs, deadlineMs: number): Promise<TraceIdPage | null> {
    const { clock, executor, progress } = this.#view;
    const source = getJoinSource(this.#view);
    const startMs = clock.monotonicMs();
    const getEndMs = (phase: keyof typeof phaseEnds): number => startMs + phaseEnds[phase] * (deadlineMs - startMs);
    progress?.expectScans(countProbes(this.#query));
    const condition = withoutRelativeTests(this.#query.driver);
    const request = { condition, contents: 'spans', time, times: 'starts' } as const;
    const end = await source.find({ ...request, isTracked: true, deadlineMs: getEndMs('collect') }, table);
    const joinedToNs = end.state === 'complete' ? null : table.includeDropped(end.searchedToNs);
    if (end.state === 'unsupported' || (joinedToNs !== null && joinedToNs >= time.toNs)) return null;
    const verdicts = new TraceVerdicts(this.#view, source, table, this.#query);
    await verdicts.decide(getEndMs('probe'), 0);
    const unsortedRows = await executor.run(table.selectRows((row) => verdicts.get(row) !== false));
    const rows = await executor.run(table.sortNewestFirst(unsortedRows));
    this.#effort.rejectedCount += table.size - rows.length;
    const traces = Array.from(rows.subarray(0, maxQueuedTraces + 1), (row) => ({
      id: Buffer.from(table.ids.getId(row)).toString('latin1'),
      newestNs: intersectTimeRanges(time, table.getTimeRange([row])).toNs,
    }));
    const queuedToNs = traces[maxQueuedTraces]?.newestNs ?? null;
    const searchedToNs = queuedToNs === null || (joinedToNs ?? 0n) > queuedToNs ? joinedToNs : queuedToNs;
    return searchedToNs === time.toNs ? null : { traces, searchedToNs };
  }
}
