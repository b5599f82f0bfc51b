/**
 * Measures how much a continuous full-scan search slows down exports and lookups (rule F4 in docs/protocol.md). Each
 * round runs the same load with and without the search. The search goes to the leader, which is the busiest node.
 */
import type { HttpClient } from '../../test/support/http.ts';
import type { SearchPage } from '../../test/support/quorate-client.ts';
import { withClient, fetchJson, withBackground } from '../harness/clients.ts';
import { logProgress } from '../harness/command-line.ts';
import {
  formatComparison,
  type Phase,
  runPhase,
  type Comparison,
  comparePhases,
  phaseMetrics,
} from '../harness/phases.ts';
import type { SharedClusterContext } from '../harness/section-context.ts';
import { sumBy } from '../harness/statistics.ts';
import { formatVerdict, formatTable } from '../harness/table.ts';
import { openLoop, peakLoad, spansPerBatch } from '../load/load-messages.ts';

export interface BadSearchResult extends Comparison {
  /** Number of search pages returned. */
  readonly pages: number;
}

/** Bloom filters cannot prune a range comparison, so every span is read. User IDs are strings, so no span matches. */
const query = 'user.id>5';
const maxSlowdown = 1.5;
const timeoutMs = 30_000;
/** Before the measurement, the store is filled at peak load for the duration of this many phases. */
const fillPhases = 2;

export async function measureBadSearch({ quorate, rounds, seconds }: SharedClusterContext): Promise<BadSearchResult> {
  await quorate.setBatchSize(spansPerBatch);
  logProgress('storing spans to search');
  const peak = await quorate.runLoad({ seconds: fillPhases * seconds, ...peakLoad });
  const spec = { seconds, ...openLoop(peak.bytesPerSecond / 2), lookupsInFlight: 3, lookupPauseMs: 20 };
  const measure = (name: string, round: number): Promise<Phase> => runPhase({ name, round }, quorate, spec);
  const result = { without: [] as Phase[], beside: [] as Phase[], pages: 0 };
  for (let round = 1; round <= rounds; round += 1) {
    result.without.push(await measure('half of peak load, with lookups', round));
    const { leader } = await quorate.getLeader();
    const [pageCount, phase] = await withBackground(
      (signal) => withClient(quorate.cluster.node(leader).http, (client) => searchContinuously(client, signal)),
      () => measure(`half of peak load, with lookups and a search for ${query}`, round),
    );
    result.pages += pageCount;
    result.beside.push(phase);
  }
  return result;
}

/** Repeatedly searches back to the oldest span until `signal` is aborted. Returns the number of pages. */
async function searchContinuously(client: HttpClient, signal: AbortSignal): Promise<number> {
  let pageCount = 0;
  for (let after: string | null = null; !signal.aborted; pageCount += 1) {
    const parameters: URLSearchParams = new URLSearchParams({ q: query, ...(after !== null && { after }) });
    after = (await fetchJson<SearchPage>(client, `/api/v1/traces?${parameters.toString()}`, timeoutMs)).next;
  }
  return pageCount;
}

export function renderBadSearch({ without, beside, pages }: BadSearchResult): string[] {
  const rows = Object.entries({
    'export p50': phaseMetrics.ackP50Ms,
    'export p99': phaseMetrics.ackP99Ms,
    'lookup p50': phaseMetrics.lookupP50Ms,
    'lookup p99': phaseMetrics.lookupP99Ms,
  }).map(([label, metric]) => [
    label,
    ...formatComparison(without, beside, metric),
    label.endsWith('p99') ? formatVerdict(comparePhases(without, beside, metric).median <= maxSlowdown) : '',
  ]);
  const elections = sumBy([...without, ...beside], (phase) => phase.elections);
  return [
    `Latency in ms during a continuous full-scan search (${query}, ${pages} pages, ${elections} elections); target p99 ratio <= ${maxSlowdown}:`,
    ...formatTable(['', 'without search', 'with search', 'ratio', ''], rows),
  ];
}
