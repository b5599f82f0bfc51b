/**
 * Searches over several cells. The spans that make a trace match can lie in different cells, so no cell can tell alone. Each cell
 * finds traces with a span that every match must have. Then the whole trace is put together from all cells and checked here, by
 * the search that nodes use (src/query/search/search.ts).
 *
 * All pages of a search are about the logs as they were at its first page. The token of a page names the last entry of each.
 */
import type { FileFault } from '../../common/archive-faults.ts';
import { QuorateError } from '../../common/errors.ts';
import type { ArchiveScanEstimate } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import type { Codec } from '../../platform/codec.ts';
import type { Executor } from '../../platform/executor.ts';
import type { Semaphore } from '../../platform/semaphore.ts';
import type { AgentUsage, UsageRequest } from '../../query/analysis/agent-usage.ts';
import {
  type TraceComparison,
  type TraceComparisonRequest,
  compareTraces,
} from '../../query/analysis/compare-traces.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import { everySpan, type SpanCondition, type TraceCondition } from '../../query/language/query.ts';
import { createReadView, type TraceIdPage } from '../../query/read-view.ts';
import type { TimeSteps } from '../../query/scan/time-steps.ts';
import type { SpanSlice } from '../../query/scan/trace-spans.ts';
import { type RankedSummary, search, type SearchOptions } from '../../query/search/search.ts';
import { sampleTraces, type TraceSample } from '../../query/search/trace-sample.ts';
import type { TimeRangeNs } from '../../query/time-range.ts';
import type { Visibility } from '../../query/visibility.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import type { Consistency, Freshness } from '../../service/consistency.ts';
import { isMonotoneCondition } from '../../service/partial-match.ts';
import {
  type Continuation,
  decodePageToken,
  sampleHistogram,
  type TraceStream,
  markArchived,
  createInvalidTokenError,
  prependResult,
  type SampledHistogram,
  type SearchRequest,
  encodePageToken,
} from '../../service/searches.ts';
import type { TraceReads } from '../../service/trace-store.ts';
import { AskedCells, type AskOptions, type CellAnswer, type Parameters, timeText } from './asked-cells.ts';
import { joinUsage } from './joined-usage.ts';
import { locateFaults, readWhole } from './read-page.ts';

/** Traces that a cell is asked for at first. Later pages are larger. */
const idsMin = 20;

type NodeSearches = TraceReads['searches'];

/** By cell: the last entry of its log that counts. */
type Snapshot = Map<string, LogIndex>;

/** A page of `GET /api/v1/traces`, as far as it matters here. */
interface CellPage {
  readonly traces: readonly { readonly traceId: string; readonly rankNs: string; readonly archived?: boolean }[];
  readonly searchedTo: string | null;
  readonly next: string | null;
  readonly expired?: boolean;
  readonly skippedFiles?: readonly FileFault[];
}

/** What a search has learned from the cells besides traces. */
interface Findings {
  readonly snapshot: Snapshot;
  /** A part of the time has expired in one of the cells. */
  hasExpired: boolean;
  /** Ids of traces that a cell has in its archive. null: archives are not searched. */
  readonly archived: Set<string> | null;
  /** Archive files that a cell could not read. */
  readonly skippedFiles: Map<string, FileFault>;
}

export interface JoinedSearchOptions extends AskOptions {
  readonly codec: Codec;
  readonly executor: Executor;
  /** Searches wait for their turn. */
  readonly turns: Semaphore;
}

export class JoinedSearches implements NodeSearches {
  readonly #options: JoinedSearchOptions;
  readonly #visibility: Visibility;

  constructor(options: JoinedSearchOptions, visibility: Visibility) {
    this.#options = options;
    this.#visibility = visibility;
  }

  async page(request: SearchRequest, asked: Consistency | null): ReturnType<NodeSearches['page']> {
    const cells = new AskedCells(this.#options, asked);
    const found = this.#search(request, cells);
    const traces: RankedSummary[] = [];
    for (;;) {
      const step = await found.next();
      if (step.done === true) return { traces, end: step.value, ...cells.freshness };
      traces.push(step.value);
    }
  }

  async stream(request: SearchRequest, asked: Consistency | null): ReturnType<NodeSearches['stream']> {
    const cells = new AskedCells(this.#options, asked);
    const found = this.#search(request, cells);
    return { results: prependResult(await found.next(), found), ...cells.freshness };
  }

  async estimateArchiveSearch({ fromNs, toNs }: TimeRangeNs): Promise<ArchiveScanEstimate> {
    const parameters = { from: timeText(fromNs), to: timeText(toNs) };
    const answers = await AskedCells.during(this.#options, null, (cells) =>
      Promise.all(
        cells.names.map((cell) =>
          cells.ask(cell, '/api/v1/traces/archived', parameters).catch((error: unknown) => {
            if (!lacksArchive(error)) throw error;
            return null;
          }),
        ),
      ),
    );
    const all = answers.flatMap((answer) =>
      answer === null ? [] : [JSON.parse(answer.body.toString()) as ArchiveScanEstimate],
    );
    return {
      hasArchive: all.some(({ hasArchive }) => hasArchive),
      files: all.reduce((sum, { files }) => sum + files, 0),
      bytes: all.reduce((sum, { bytes }) => sum + bytes, 0),
    };
  }

  differences(compared: TraceComparisonRequest, asked: Consistency | null): Promise<TraceComparison & Freshness> {
    return this.withSearchView(limits.sampleMs, asked, (options) => compareTraces(compared, options));
  }

  histogram(query: TraceCondition, steps: TimeSteps, asked: Consistency | null): Promise<SampledHistogram & Freshness> {
    return this.withSearchView(limits.sampleMs, asked, (options) => sampleHistogram(query, steps, options));
  }

  usage(wanted: UsageRequest, asked: Consistency | null): Promise<AgentUsage & Freshness> {
    return joinUsage(wanted, asked, { options: this.#options, within: this.withSearchView.bind(this) });
  }

  /** Some traces of a time, each whole. */
  sample(
    asked: Consistency | null,
    time: TimeRangeNs,
    maxTraces: number,
    visit: (spans: readonly SpanSlice[]) => Iterable<void>,
  ): Promise<TraceSample> {
    return this.withSearchView(limits.sampleMs, asked, (options) =>
      sampleTraces({ traces: { kind: 'some', spans: everySpan }, time, maxTraces, visit }, options),
    );
  }

  async withSearchView<Result extends object>(
    workMs: number,
    asked: Consistency | null,
    look: (options: SearchOptions) => Promise<Result>,
  ): Promise<Result & Freshness> {
    const { clock, turns } = this.#options;
    const cells = new AskedCells(this.#options, asked);
    const leave = await turns.acquire(clock.monotonicMs() + limits.readDeadlineMs);
    // Each trace takes a request to each cell. In the time that a node needs, a sample would often have nothing.
    const longerMs = Math.max(workMs, limits.searchStreamMs);
    try {
      const found = await look(
        this.#optionsFor(cells, longerMs, {
          snapshot: new Map(),
          hasExpired: false,
          archived: null,
          skippedFiles: new Map(),
        }),
      );
      return { ...found, ...cells.freshness };
    } finally {
      cells.release();
      leave();
    }
  }

  async *#search(request: SearchRequest, cells: AskedCells): TraceStream {
    const { clock, turns } = this.#options;
    const after = placeIn(request);
    const findings: Findings = {
      snapshot: after?.snapshot ?? new Map<string, LogIndex>(),
      hasExpired: false,
      archived: request.archive === undefined ? null : new Set(),
      skippedFiles: new Map(),
    };
    const time = after?.time ?? request.time;
    const leave = await turns.acquire(clock.monotonicMs() + limits.readDeadlineMs);
    try {
      const results = search(
        { traces: request.query.traces, time, limit: request.limit, after: after?.position ?? null },
        {
          ...this.#optionsFor(cells, request.workMs, findings, isMonotoneCondition(request.query.traces)),
          ...(request.visit === undefined ? {} : { visit: request.visit }),
        },
      );
      const { next, ...pageEnd } = yield* markArchived(results, findings.archived ?? new Set());
      const skippedFiles = [...findings.skippedFiles.values()];
      const end = { ...pageEnd, ...(skippedFiles.length > 0 && { skippedFiles }) };
      if (next === null) return { ...end, next, hasExpired: findings.hasExpired };
      const token = encodePageToken(request.query, { upTo: asIndex(0), time, position: next });
      return { ...end, next: textOf(token, findings.snapshot), hasExpired: false };
    } finally {
      cells.release();
      leave();
    }
  }

  /** `acceptsPartial`: the query may be evaluated on a trace with unreadable spans. */
  #optionsFor(cells: AskedCells, workMs: number, findings: Findings, acceptsPartial = false): SearchOptions {
    const { clock, codec, executor } = this.#options;
    const until = (ms: number): number => clock.monotonicMs() + Math.min(ms, limits.readDeadlineMs);
    const view = createReadView({
      clock,
      codec,
      executor,
      visibility: this.#visibility,
      logs: [],
      deadlineMs: until(workMs),
      remote: {
        finders: cells.names.map((cell) => (spans, time) => finding(cell, { spans, time }, cells, findings)),
        read: async (traceId) => {
          const { slices, skippedFiles } = await readWhole(
            cells,
            traceId,
            findings.snapshot,
            findings.archived !== null,
          );
          for (const fault of skippedFiles) findings.skippedFiles.set(fault.name, fault);
          return skippedFiles.length === 0 || acceptsPartial ? slices : [];
        },
      },
    });
    return { ...view, emptyPageDeadlineMs: until(limits.searchStreamMs) };
  }
}

async function* finding(
  cell: string,
  { spans, time }: { readonly spans: SpanCondition; readonly time: TimeRangeNs },
  cells: AskedCells,
  findings: Findings,
): AsyncGenerator<TraceIdPage, void, void> {
  const { fromNs, toNs } = time;
  const asked = {
    q: formatQuery({ traces: { kind: 'some', spans: spoken(spans) }, lastMs: null }),
    // A range has a length.
    from: timeText(fromNs),
    to: timeText(fromNs < toNs ? toNs : fromNs + 1n),
  };
  let after: string | null = null;
  for (let limit = idsMin; ; limit = Math.min(2 * limit, limits.searchResultsMax)) {
    const answer = await askPage(cell, { ...asked, limit, after }, cells, findings);
    if (answer === null) return;
    const {
      traces,
      searchedTo,
      next,
      expired,
      skippedFiles = [],
    }: CellPage = JSON.parse(answer.body.toString()) as CellPage;
    // The search covered at least these entries. Spans that came later are in no page.
    const applied = asIndex(Number(answer.headers['quorate-applied-index']));
    if (!findings.snapshot.has(cell)) findings.snapshot.set(cell, applied);
    findings.hasExpired ||= expired === true;
    for (const fault of locateFaults(cell, skippedFiles)) findings.skippedFiles.set(fault.name, fault);
    for (const { traceId, archived } of traces) if (archived === true) findings.archived?.add(traceId);
    yield {
      traces: traces.map(({ traceId, rankNs }) => ({
        id: Buffer.from(traceId, 'hex').toString('latin1'),
        newestNs: BigInt(rankNs),
      })),
      searchedToNs: next === null ? null : BigInt(searchedTo ?? 0),
    };
    if (next === null) return;
    after = next;
  }
}

/** A cell without an archive, or of an earlier version, is searched as usual. */
async function askPage(
  cell: string,
  parameters: Parameters,
  cells: AskedCells,
  { archived }: Findings,
): Promise<CellAnswer | null> {
  const ask = (added: Parameters): Promise<CellAnswer | null> =>
    cells.ask(cell, '/api/v1/traces', { ...parameters, ...added });
  if (archived === null) return ask({});
  return ask({ archive: 'true' }).catch((error: unknown) => {
    if (!lacksArchive(error)) throw error;
    return ask({});
  });
}

const lacksArchive = (error: unknown): boolean => error instanceof QuorateError && error.code === 'bad-request';

/** What the query language can say of a condition: every span that meets the condition meets this, too. */
function spoken(condition: SpanCondition): SpanCondition {
  switch (condition.kind) {
    case 'and':
    case 'or':
      return { kind: condition.kind, of: condition.of.map(spoken) };
    case 'checked':
      return spoken(condition.of);
    case 'not':
      return isSpoken(condition.of) ? condition : everySpan;
    default:
      return condition;
  }
}

function isSpoken(condition: SpanCondition): boolean {
  if (condition.kind === 'checked') return false;
  if (condition.kind === 'not') return isSpoken(condition.of);
  return condition.kind === 'and' || condition.kind === 'or' ? condition.of.every(isSpoken) : true;
}

const textOf = (token: string, snapshot: Snapshot): string =>
  Buffer.from(JSON.stringify([token, ...snapshot])).toString('base64url');

/** Where a page begins; null: it is the first one. Throws `bad-request`. */
function placeIn({ query, after }: SearchRequest): (Continuation & { readonly snapshot: Snapshot }) | null {
  if (after === null) return null;
  const [token, ...entries] = listIn(after);
  const snapshot = new Map(entries as [string, LogIndex][]);
  const place = typeof token === 'string' ? decodePageToken({ query, after: token }) : null;
  const isSound = [...snapshot].every(([cell, index]) => typeof cell === 'string' && Number.isSafeInteger(index));
  if (place === null || !isSound) throw createInvalidTokenError();
  return { ...place, snapshot };
}

function listIn(text: string): unknown[] {
  try {
    const list: unknown = JSON.parse(Buffer.from(text, 'base64url').toString());
    return Array.isArray(list) && list.slice(1).every(Array.isArray) ? list : [];
  } catch {
    return [];
  }
}
