/**
 * Measures how much a continuous full-scan search slows down exports and lookups (rule F4 in docs/protocol.md). Each
 * round runs the same load with and without the search. The search goes to the leader, which is the busiest node.
 */
import { HttpClient } from '../../test/support/http.ts';
import { logProgress } from '../harness/command-line.ts';
import type { QuorateUnderTest } from '../harness/system-under-test.ts';
import { formatComparison, type Phase, type RunOptions, runPhase } from '../harness/phases.ts';
import { summarizeRatios } from '../harness/statistics.ts';
import { formatVerdict, formatTable } from '../harness/table.ts';
import { openLoop, peakLoad, spansPerBatch } from '../load/load-messages.ts';

/** One phase per round, without the search (`without`) and with it (`beside`). */
export interface BadSearchResult {
  readonly without: readonly Phase[];
  readonly beside: readonly Phase[];
  /** Number of search pages returned. */
  readonly pages: number;
}

/** Filters cannot prune a comparison, so every span is read. User IDs are strings, so no span matches. */
const query = 'user.id>5';
const maxSlowdown = 1.5;
const timeoutMs = 30_000;
/** Before the measurement, the store is filled at peak load for the duration of this many phases. */
const fillPhases = 2;

export async function measureBadSearch(
  quorate: QuorateUnderTest,
  { rounds, seconds }: RunOptions,
): Promise<BadSearchResult> {
  await quorate.setBatchSize(spansPerBatch);
  logProgress('storing spans to search');
  const peak = await quorate.runLoad({ seconds: fillPhases * seconds, ...peakLoad });
  const spec = { seconds, ...openLoop(peak.bytesPerSecond / 2), lookupsInFlight: 3, lookupPauseMs: 20 };
  const measure = (name: string, round: number): Promise<Phase> => runPhase({ name, round }, quorate, spec);
  const baseline: Phase[] = [];
  const withSearch: Phase[] = [];
  let totalPageCount = 0;
  for (let round = 1; round <= rounds; round += 1) {
    baseline.push(await measure('half of peak load, with lookups', round));
    const { leader } = await quorate.getLeader();
    let isDone = false;
    const [pageCount, phase] = await Promise.all([
      searchContinuously(quorate.cluster.node(leader).http, () => isDone),
      measure(`half of peak load, with lookups and a search for ${query}`, round).finally(() => (isDone = true)),
    ]);
    totalPageCount += pageCount;
    withSearch.push(phase);
  }
  return { without: baseline, beside: withSearch, pages: totalPageCount };
}

/** Repeatedly searches back to the oldest span until `isDone` returns true. Returns the number of pages. */
async function searchContinuously(url: string, isDone: () => boolean): Promise<number> {
  const client = new HttpClient(url);
  let pageCount = 0;
  try {
    for (let cursor = ''; !isDone(); pageCount += 1) {
      const path = `/api/v1/traces?${new URLSearchParams({ q: query, ...(cursor === '' ? {} : { after: cursor }) }).toString()}`;
      const { status, body } = await client.send({ path, timeoutMs });
      if (status !== 200) throw new Error(`a search failed with ${status}: ${body.toString('utf8')}`);
      cursor = (JSON.parse(body.toString('utf8')) as { next: string | null }).next ?? '';
    }
    return pageCount;
  } finally {
    client.close();
  }
}

export function renderBadSearch({
  without: baseline,
  beside: withSearch,
  pages: pageCount,
}: BadSearchResult): string[] {
  const metrics: readonly (readonly [string, (phase: Phase) => number])[] = [
    ['export p50', ({ load }) => load.ack.p50],
    ['export p99', ({ load }) => load.ack.p99],
    ['lookup p50', ({ load }) => load.lookup.p50],
    ['lookup p99', ({ load }) => load.lookup.p99],
  ];
  const rows = metrics.map(([label, pick]) => {
    const meetsTarget = summarizeRatios(withSearch.map(pick), baseline.map(pick)).median <= maxSlowdown;
    return [
      label,
      ...formatComparison(baseline, withSearch, pick),
      label.endsWith('p99') ? formatVerdict(meetsTarget) : '',
    ];
  });
  const elections = [...baseline, ...withSearch].reduce((sum, phase) => sum + phase.elections, 0);
  return [
    `Latency in ms during a continuous full-scan search (${query}, ${pageCount} pages, ${elections} elections); target p99 ratio <= ${maxSlowdown}:`,
    ...formatTable(['', 'without search', 'with search', 'ratio', ''], rows),
  ];
}
