/**
 * A search for traces. Results come in as the node finds them, newest first. They stay when the reader looks at one of them
 * and comes back, and until an answer takes their place: a node that is gone takes nothing away.
 */
import { signal } from '@preact/signals';
import { hasAgents } from '../../agent-detection.ts';
import { ApiError, streamJsonLines, type QueryParameters } from '../../api.ts';
import { recordSuccessfulSearch } from '../../search-box/saved-searches.ts';
import { chartTime, listTime, withSpans } from './last.ts';
import type { FoundTrace, RankedTrace } from '../../../src/common/http-answers.ts';
import { tookNs } from './took.ts';

interface PageEnd {
  readonly searchedTo: string | null;
  readonly next: string | null;
  readonly truncated?: boolean;
  readonly expired?: boolean;
  /** Archive files that this page or an earlier one could not read. */
  readonly skippedFiles?: readonly { readonly name: string }[];
  /** There if a pattern saw only so many bytes of each value. */
  readonly patternBytes?: number;
}

export type Order = 'newest' | 'oldest' | 'longest';

export interface Wanted {
  readonly q: string;
  /** ns since 1970, or null */
  readonly from: string | null;
  readonly to: string | null;
  /** How long the spans took that count: more than `over` ns, at most `upTo` ns; null: any time. */
  readonly over: string | null;
  readonly upTo: string | null;
  /** Which traces come first. */
  readonly order: Order;
  /** Attributes whose values the list shows, with commas between them. */
  readonly columns: string;
  /** The list has the single spans that match, and not their traces. */
  readonly isSpans?: boolean;
  /** The archive is searched, too. */
  readonly isArchive?: boolean;
}

/** The query whose spans are counted and listed. Without conditions on spans, a list of traces is about their roots. */
export const countedQuery = ({ q, isSpans = false }: Pick<Wanted, 'q' | 'isSpans'>): string =>
  isSpans ? q : withSpans(q);

export const columnsIn = ({ columns }: Pick<Wanted, 'columns'>): string[] =>
  columns.split(',').filter((name) => name !== '');

/** A search orders traces by the newest span that matches, and the list by when they began, which it shows. */
export function inOrder<Trace extends FoundTrace>(traces: readonly Trace[], order: Order): readonly Trace[] {
  if (order === 'longest') return traces.toSorted((a, b) => tookNs(b) - tookNs(a));
  const sign = order === 'oldest' ? -1 : 1;
  return traces.toSorted((a, b) => sign * Number(BigInt(b.startNs) - BigInt(a.startNs)));
}

export interface Search {
  readonly wanted: Wanted;
  readonly traces: readonly RankedTrace[];
  /** Of the last whole page; null: there is none yet. */
  readonly end: PageEnd | null;
  /** A page is on its way. */
  readonly isAsking: boolean;
  /** Why the last page did not come; null: it did, or it still can. */
  readonly error: unknown;
  /** When the traces that are there were asked for, and how long it took until all were found. */
  readonly askedMs: number;
  readonly tookMs: number;
}

const pageSize = 50;
/** Spans of each trace in a list of spans. Few traces have more that match. */
const matchingMax = 100;
/** Results that are older are asked for again when the reader comes back to them. */
const staleMs = 60_000;

export const search = signal<Search | null>(null);
/** The row that the reader was at. */
export const cursor = signal(0);
let running = new AbortController();
/** The page that was asked for last: where the one before it ended; null: the first. */
let asked: string | null = null;

const isSame = (a: Wanted, b: Wanted): boolean => JSON.stringify(a) === JSON.stringify(b);

/** Whether the list has only the first of more traces in this order. No other page follows. */
export const isOnlyPage = (order: Order, traces: readonly unknown[]): boolean =>
  order !== 'newest' && traces.length >= pageSize;

/** Starts a search, unless its results are already there. */
export function ensureSearch(wanted: Wanted): void {
  const known = search.peek();
  const isFresh = known !== null && (wanted.isArchive === true || Date.now() - known.askedMs < staleMs);
  if (isFresh && isSame(known.wanted, wanted) && known.error === null) return;
  startSearch(wanted);
}

/** Searches from the beginning. If the same traces are wanted, those that are there stay until the answer has come. */
export function startSearch(wanted: Wanted): void {
  cursor.value = 0;
  const known = search.peek();
  if (known !== null && isSame({ ...known.wanted, columns: wanted.columns }, wanted))
    search.value = { ...known, wanted };
  else search.value = { wanted, traces: [], end: null, isAsking: true, error: null, askedMs: 0, tookMs: 0 };
  void readPage(null);
}

/** Goes on where the last page ended. */
export function searchFurther(): void {
  const known = search.peek();
  const next = known?.end?.next ?? null;
  if (known?.isAsking === false && next !== null) void readPage(next);
}

/** Asks again for the page that did not come. */
export const retrySearch = (): void => void readPage(asked);

/** `after`: where the page before ended; null: it is the first page, and takes the place of all that is there. */
async function readPage(after: string | null): Promise<void> {
  running.abort();
  running = new AbortController();
  asked = after;
  const { signal: stop } = running;
  const known = search.peek();
  if (known === null) return;
  const change = (changes: Partial<Search>): void => {
    const now = search.peek();
    if (!stop.aborted && now !== null) search.value = { ...now, ...changes };
  };
  const askedMs = Date.now();
  change({ isAsking: true, error: null, ...(known.end === null ? { askedMs } : {}) });
  const isRefresh = after === null && known.traces.length > 0;
  // Most people have no agents, and their lists ask for nothing.
  const turns = hasAgents.peek() ? 'true' : null;
  let traces = after === null ? [] : known.traces;
  let shownMs = 0;
  try {
    let end: PageEnd | null = null;
    for await (const line of streamJsonLines('/api/v1/traces', { ...parametersOf(known.wanted), turns, after }, stop)) {
      if (!isTrace(line)) {
        end = line as PageEnd;
        break;
      }
      traces = [...traces, line];
      // One change a frame is enough. A list that is there must not shrink first.
      if (isRefresh || performance.now() - shownMs < 30) continue;
      shownMs = performance.now();
      change({ traces });
    }
    if (end === null) throw new ApiError('cut-off', 'The node did not finish the search.');
    // While nothing is found, the chart need not be asked for again.
    const isNew = after === null && traces.length > 0;
    if (isNew) recordSuccessfulSearch(known.wanted.q);
    const skippedBefore = after === null ? [] : (known.end?.skippedFiles ?? []);
    end = { ...end, skippedFiles: [...skippedBefore, ...(end.skippedFiles ?? [])] };
    change({ traces, end, isAsking: false, tookMs: Date.now() - askedMs, ...(isNew ? { askedMs } : {}) });
  } catch (error) {
    change({ error, isAsking: false, traces: known.traces.length === 0 ? traces : known.traces });
  }
}

/** Those of a request for these traces. */
export function parametersOf(wanted: Wanted): QueryParameters {
  const { q, from, to, over, upTo, order, columns, isSpans = false, isArchive = false } = wanted;
  // Every trace is wanted without a query, also one that has no root. But only roots say how long a trace took.
  const query = over === null && upTo === null && order !== 'longest' ? q : countedQuery(wanted);
  const searched = { q: query, from, to };
  const matching = isSpans ? matchingMax : null;
  const archive = isArchive ? 'true' : null;
  const others = { over, upTo, limit: pageSize, columns: columns || null, matching, archive };
  if (order === 'newest') return { ...listTime(searched), ...others };
  // These are about the time of the chart: nobody looks for them in all the time there is.
  return { ...chartTime(searched), ...others, order };
}

/** The last line of an answer is none. */
export const isTrace = (line: unknown): line is RankedTrace =>
  typeof line === 'object' && line !== null && 'traceId' in line;
