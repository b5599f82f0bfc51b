/**
 * Searches of one node: which logs they look into, how fresh they are, and the tokens that join pages (rules S3, S4).
 *
 * A page covers the log up to the entry that was applied when the first page began. All nodes have the same entries up to
 * there, so any node can answer the next page, and nothing is kept for a client.
 */
import { type ReadableArchive, requireStillArchived } from '../archive/archive-reader.ts';
import { type FileFault, deduplicateFaults } from '../common/archive-faults.ts';
import { QuorateError } from '../common/errors.ts';
import type { ArchiveScanEstimate } from '../common/api-types.ts';
import { limits } from '../common/limits.ts';
import { nsPerMsNumber } from '../common/units.ts';
import { crc32 } from '../platform/digest.ts';
import { type HistogramCounts, TraceSpanFeeder, HistogramAggregator } from '../query/aggregate/span-histogram.ts';
import { type AgentUsage, computeAgentUsage, type UsageRequest } from '../query/analysis/agent-usage.ts';
import { type TraceComparison, type TraceComparisonRequest, compareTraces } from '../query/analysis/compare-traces.ts';
import { formatQuery } from '../query/language/format-query.ts';
import type { Query, TraceCondition } from '../query/language/query.ts';
import type { TimeSteps } from '../query/scan/time-steps.ts';
import { areOperandIndexesValid, ensureRanked } from '../query/search/ranking.ts';
import {
  type RankedSummary,
  search,
  type SearchOptions,
  type SearchPosition,
  type SearchResults,
} from '../query/search/search.ts';
import { sampleSliceCount, sampleTraces, type TraceSample } from '../query/search/trace-sample.ts';
import type { TimeRangeNs } from '../query/time-range.ts';
import { asIndex, emptyLog, type LogIndex } from '../raft/types.ts';
import type { ArchivedFile } from '../store/log/archive-record.ts';
import { finderIn, reachOf } from './archive-finder.ts';
import { type Consistency, type Freshness, type FreshNode, readFresh } from './consistency.ts';
import { matchesOnPartialTrace } from './partial-match.ts';
import type { ReadViews } from './read-views.ts';
import { TraceTail } from './trace-tail.ts';

export interface SearchRequest {
  readonly query: Query;
  /** Spans that started in this time count. A later page takes the time of the first one. */
  readonly time: TimeRangeNs;
  /** Traces on a page, at most. */
  readonly limit: number;
  /** `next` of the page before; null for the first page. */
  readonly after: string | null;
  /** After this time the page ends early. */
  readonly workMs: number;
  /** Gets the spans of each trace before it is found: see `SearchOptions`. */
  readonly visit?: NonNullable<SearchOptions['visit']>;
  /** There if the archive is to be searched, too: ends the search when the client has gone. */
  readonly archive?: AbortSignal;
}

export interface SearchPageEnd {
  /** Asks for the next page; null if this is the last one. */
  readonly next: string | null;
  /** Every trace that ranks above this time was found (ranking.ts); null: every trace. */
  readonly searchedToNs: bigint | null;
  /** The page ended early: there can be more traces, although it has fewer than `limit`. */
  readonly isCut: boolean;
  /** A part of the time asked for has expired, and was not searched. */
  readonly hasExpired: boolean;
  /** Archive files that this page needed but could not read, so it may lack traces. Absent if there are none. */
  readonly skippedFiles?: readonly FileFault[];
}

/** The traces of a page as they are found. To end it before its end, call `return`. */
export type FoundTraces = AsyncGenerator<RankedSummary, SearchPageEnd, void>;

export interface SampledOverTime {
  readonly steps: TimeSteps;
  readonly counted: HistogramCounts;
  readonly sample: TraceSample;
}

/** What the token of a page says. */
export interface Continuation {
  /** The last entry of the log that the search covers. */
  readonly upTo: LogIndex;
  readonly time: TimeRangeNs;
  readonly position: SearchPosition | null;
}

/** All readable spans of a trace, from the archive and the log. */
export interface TraceEverywhere {
  readonly slices: readonly Uint8Array[];
  /** Some spans are from the archive. */
  readonly isArchived: boolean;
  /** Files that may have more spans. */
  readonly skippedFiles: readonly FileFault[];
}

/** What a page has learned from the archive besides traces. */
interface ArchiveFindings {
  /** The IDs of traces that have spans there. */
  readonly archived: Set<string>;
  readonly skipped: Map<string, FileFault>;
}

/** What searches of the archive need besides the log. */
export interface ArchivedTraces {
  /** null: there is no archive. */
  readonly archive: ReadableArchive | null;
  readonly readEverywhere: (
    traceId: Uint8Array,
    /** Later entries of the log do not count. */
    upTo: LogIndex,
  ) => Promise<TraceEverywhere>;
}

export class Searches {
  readonly #views: ReadViews;
  readonly #archived: ArchivedTraces;

  constructor(views: ReadViews, archived: ArchivedTraces) {
    this.#views = views;
    this.#archived = archived;
  }

  /** Searches a whole page. Rejects with `bad-request` if `after` does not belong to the query, and like `readFresh`. */
  page(
    request: SearchRequest,
    asked: Consistency | null,
  ): Promise<{ readonly traces: readonly RankedSummary[]; readonly end: SearchPageEnd } & Freshness> {
    const after = continuationOf(request);
    return this.#read(request, asked, async (fresh) => {
      const found = this.#search(request, after, fresh);
      const traces: RankedSummary[] = [];
      for (;;) {
        const step = await found.next();
        if (step.done === true) return { traces, end: step.value };
        traces.push(step.value);
      }
    });
  }

  /**
   * The same, trace by trace. Resolves once the first trace is found, or the page is empty; until then it rejects like
   * `page`. A later failure ends `found` with an error.
   */
  stream(request: SearchRequest, asked: Consistency | null): Promise<{ readonly found: FoundTraces } & Freshness> {
    const after = continuationOf(request);
    const look = async (fresh: FreshNode): Promise<{ readonly found: FoundTraces }> => {
      const found = this.#search(request, after, fresh);
      return { found: resumed(await found.next(), found) };
    };
    return this.#read(request, asked, look, ({ found }) => void found.return({ ...wholeEnd, hasExpired: false }));
  }

  /** Follows the traces that match. Throws `bad-request` if a pattern of the query is wrong. */
  tail(query: Query): TraceTail {
    return new TraceTail(query, this.#views);
  }

  /** What traces that match `inside` have in common, and those that match `outside` have not, from a sample of both. */
  differences(compared: TraceComparisonRequest, asked: Consistency | null): Promise<TraceComparison & Freshness> {
    return this.within(limits.sampleMs, asked, (options) => compareTraces(compared, options));
  }

  /**
   * The spans that a query counts, over time and duration, in traces that meet all of it: `Statistics.histogram` looks at
   * single spans. If there are many traces, only a sample of them is counted. The steps can be longer than those asked for,
   * so that the sample has something in each.
   */
  histogram(query: TraceCondition, steps: TimeSteps, asked: Consistency | null): Promise<SampledOverTime & Freshness> {
    return this.within(limits.sampleMs, asked, (options) => countOverTime(query, steps, options));
  }

  /** What AI agents used, the newest calls first, as far as the time allows. */
  usage(wanted: UsageRequest, asked: Consistency | null): Promise<AgentUsage & Freshness> {
    return this.within(limits.searchStreamMs, asked, (options) => computeAgentUsage(wanted, options));
  }

  /** Runs `look` on a view whose searches end after `workMs`. */
  within<Result extends object>(
    workMs: number,
    asked: Consistency | null,
    look: (options: SearchOptions) => Promise<Result>,
  ): Promise<Result & Freshness> {
    return this.#views.withView(asked, { kind: 'search', workMs }, look);
  }

  /** What a search of the archive may have to read. */
  async reach(time: TimeRangeNs): Promise<ArchiveScanEstimate> {
    const { archive } = this.#archived;
    return { hasArchive: archive !== null, ...reachOf(await this.#expiredFiles(), time) };
  }

  /** Files with entries that the log no longer has, the oldest first. */
  async #expiredFiles(): Promise<readonly ArchivedFile[]> {
    const { base } = this.#views.node.parts.log;
    const files = (await this.#archived.archive?.files()) ?? [];
    return files.filter(({ first }) => first <= (base?.position.index ?? emptyLog.index));
  }

  /** When the oldest entry that the search covers was written; 0: it covers all that there ever was. */
  #oldestMs([oldest]: readonly ArchivedFile[]): number {
    if (oldest === undefined) return this.#views.node.parts.log.base?.timeMs ?? 0;
    return oldest.first <= emptyLog.index + 1 ? 0 : oldest.firstMs;
  }

  /** As `readFresh`, but a search of the archive has more time. */
  async #read<Result extends object>(
    { archive }: SearchRequest,
    asked: Consistency | null,
    look: (fresh: FreshNode) => Promise<Result>,
    dropped?: (result: Result) => void,
  ): Promise<Result & Freshness> {
    if (archive === undefined) return readFresh(this.#views.node, asked, look, dropped);
    if (this.#archived.archive === null) throw withoutArchive();
    const { fresh, ...freshness } = await readFresh(this.#views.node, asked, async (now) => ({ fresh: now }));
    const deadlineMs = this.#views.node.parts.platform.clock.monotonicMs() + limits.archiveSearchMs;
    return { ...(await look({ ...fresh, untilMs: deadlineMs })), ...freshness };
  }

  /** The archive as a search sees it. */
  #remoteFor(
    { archive: signal, query }: SearchRequest,
    files: readonly ArchivedFile[],
    { archived, skipped }: ArchiveFindings,
    upTo: LogIndex,
  ): Pick<SearchOptions, 'remote'> {
    const { archive, readEverywhere } = this.#archived;
    if (signal === undefined || archive === null) return {};
    const read = async (traceId: Uint8Array): Promise<readonly Uint8Array[]> => {
      const { slices, isArchived, skippedFiles } = await readEverywhere(traceId, upTo);
      if (isArchived) archived.add(Buffer.from(traceId).toString('hex'));
      for (const fault of skippedFiles) skipped.set(fault.name, fault);
      return skippedFiles.length === 0 || matchesOnPartialTrace(query.traces) ? slices : [];
    };
    return { remote: { finders: [finderIn({ files, reader: archive.reader, skipped }, signal)], read } };
  }

  /** Holds its view until the generator ends. */
  async *#search(request: SearchRequest, after: Continuation | null, fresh: FreshNode): FoundTraces {
    const kind = request.archive === undefined ? 'search' : 'archive-search';
    const { view, covered, release } = await this.#views.open(fresh, {
      kind,
      workMs: request.workMs,
      upTo: after?.upTo,
    });
    try {
      const { untilMs: deadlineMs } = fresh;
      const { upTo } = covered;
      const time = after?.time ?? request.time;
      const beginMs = view.clock.monotonicMs();
      const files = request.archive === undefined ? [] : await this.#expiredFiles();
      const findings: ArchiveFindings = { archived: new Set(), skipped: new Map() };
      const results = search(
        { traces: request.query.traces, time, limit: request.limit, after: after?.position ?? null },
        {
          ...view,
          ...(request.visit === undefined ? {} : { visit: request.visit }),
          ...this.#remoteFor(request, files, findings, upTo),
          emptyPageDeadlineMs:
            request.archive === undefined ? Math.min(beginMs + limits.searchStreamMs, deadlineMs) : deadlineMs,
        },
      );
      const { next, ...end } = yield* marking(results, findings.archived);
      const skipped = [...findings.skipped.values()];
      if (this.#archived.archive !== null) await requireStillArchived(this.#archived.archive, files, skipped);
      const skippedFiles = deduplicateFaults(view.visibility.maskFaults(skipped));
      const hasTrimmed = covered.above > emptyLog.index && this.#oldestMs(files) * nsPerMsNumber > Number(time.fromNs);
      return {
        ...end,
        next: next === null ? null : tokenOf(request.query, { upTo, time, position: next }),
        hasExpired: next === null && hasTrimmed,
        ...(skippedFiles.length === 0 ? {} : { skippedFiles }),
      };
    } finally {
      release();
    }
  }
}

/** Marks the traces whose ids are in `archived` by the time they are found. */
export async function* marking(results: SearchResults, archived: ReadonlySet<string>): SearchResults {
  for (;;) {
    const step = await results.next();
    if (step.done === true) return step.value;
    yield archived.has(step.value.traceId) ? { ...step.value, isArchived: true } : step.value;
  }
}

/** See `Searches.histogram`. */
export async function countOverTime(
  query: TraceCondition,
  { fromMs, stepMs, count, time }: TimeSteps,
  options: SearchOptions,
): Promise<SampledOverTime> {
  const joined = Math.ceil(count / sampleSliceCount);
  const steps = { fromMs, stepMs: stepMs * joined, count: Math.ceil(count / joined), time };
  const sum = new HistogramAggregator(steps);
  const counter = new TraceSpanFeeder(query, time, sum);
  const sample = await sampleTraces(
    { traces: query, time, maxTraces: limits.sampleTracesMax, visit: (spans) => counter.add(spans) },
    options,
  );
  return { steps, counted: sum.result(1), sample };
}

const withoutArchive = (): QuorateError =>
  new QuorateError(
    'bad-request',
    'this node has no archive: search without archive=true, or start all nodes with --archive',
  );

const wholeEnd = { next: null, searchedToNs: null, isCut: false } as const;

/**
 * The generator as it was before its first step. A new generator around it would not do: `return` passes over the body of
 * one that has not begun, and so `rest` would never give its turn back.
 */
export function resumed(first: IteratorResult<RankedSummary, SearchPageEnd>, rest: FoundTraces): FoundTraces {
  const next = rest.next.bind(rest);
  let isFirst = true;
  rest.next = () => {
    if (!isFirst) return next();
    isFirst = false;
    return Promise.resolve(first);
  };
  return rest;
}

const tokenVersion = 1;
const hashOf = (query: Query): number => crc32(Buffer.from(formatQuery({ ...query, lastMs: null })));

export function tokenOf(
  query: Query,
  { upTo, time, position }: Continuation & { readonly position: SearchPosition },
): string {
  const { rankNs, traceId, scanToNs, operandIndexes } = position;
  const fields = [
    tokenVersion,
    hashOf(query),
    upTo,
    time.fromNs,
    time.toNs,
    rankNs,
    traceId,
    scanToNs,
    operandIndexes.join('.'),
  ];
  return Buffer.from(fields.join(' ')).toString('base64url');
}

/** Reads the token of a page. Throws `bad-request` if it is none, or belongs to another query. */
export function continuationOf({ query, after }: Pick<SearchRequest, 'query' | 'after'>): Continuation | null {
  if (after === null) return null;
  const text = Buffer.from(after, 'base64url').toString('latin1');
  const [, hash, upTo, from, to, rank, traceId = '', driverTo, choices = ''] =
    /^1 (\d{1,10}) (\d{1,15}) (\d{1,20}) (\d{1,20}) (\d{1,20}) ([\da-f]{32})? (\d{1,20}) ((?:\d{1,4}(?:\.\d{1,4})*)?)$/.exec(
      text,
    ) ?? [];
  if (hash === undefined || from === undefined || to === undefined || rank === undefined || driverTo === undefined)
    throw noPage();
  if (Number(hash) !== hashOf(query))
    throw new QuorateError(
      'bad-request',
      'after belongs to another query: ask without it, or with the query of the page before',
    );
  const chosen = choices === '' ? [] : choices.split('.').map(Number);
  if (!areOperandIndexesValid(ensureRanked(query.traces), chosen)) throw noPage();
  return {
    upTo: asIndex(Number(upTo)),
    time: { fromNs: BigInt(from), toNs: BigInt(to) },
    position: {
      rankNs: BigInt(rank),
      traceId,
      scanToNs: BigInt(driverTo),
      operandIndexes: chosen,
    },
  };
}

export const noPage = (): QuorateError =>
  new QuorateError('bad-request', 'after is not the start of a page: take it from `next` of the page before');
