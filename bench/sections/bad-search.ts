/**
 * What one search that finds nothing and never ends takes from exports and lookups (rule F4). Each round measures the same load
 * without and with it. The search is sent to the leader, which has the most other work.
 */
import { HttpClient } from '../../test/support/http.ts';
import { logProgress } from '../harness/command-line.ts';
import type { QuorateUnderTest } from '../harness/system-under-test.ts';
import { formatComparison, type Phase, type RunOptions, runPhase } from '../harness/phases.ts';
import { summarizeRatios } from '../harness/statistics.ts';
import { formatVerdict, formatTable } from '../harness/table.ts';
import { openLoop, peakLoad, spansPerBatch } from '../load/load-messages.ts';

/** Phases, round by round. */
export interface BadSearchResult {
  readonly without: readonly Phase[];
  readonly beside: readonly Phase[];
  /** Pages of the search that were answered. */
  readonly pages: number;
}

/** A comparison helps no filter, so every span is read. User ids are texts, so none is larger than a number. */
const query = 'user.id>5';
const barOfRatio = 1.5;
const timeoutMs = 30_000;
/** Spans to search are stored for so many times the length of a phase. */
const fillingPhases = 2;

export async function measureBadSearch(
  quorate: QuorateUnderTest,
  { rounds, seconds }: RunOptions,
): Promise<BadSearchResult> {
  await quorate.setBatchSize(spansPerBatch);
  logProgress('storing spans to search');
  const peak = await quorate.load({ seconds: fillingPhases * seconds, ...peakLoad });
  const order = { seconds, ...openLoop(peak.bytesPerSecond / 2), lookupsInFlight: 3, lookupPauseMs: 20 };
  const measure = (name: string, round: number): Promise<Phase> => runPhase({ name, round }, quorate, order);
  const without: Phase[] = [];
  const beside: Phase[] = [];
  let pages = 0;
  for (let round = 1; round <= rounds; round += 1) {
    without.push(await measure('half of the peak, with lookups', round));
    const { leader } = await quorate.getLeader();
    let isOver = false;
    const [answered, phase] = await Promise.all([
      search(quorate.cluster.node(leader).http, () => isOver),
      measure(`the same, and a search for ${query}`, round).finally(() => (isOver = true)),
    ]);
    pages += answered;
    beside.push(phase);
  }
  return { without, beside, pages };
}

/** Searches back to the oldest span, and then again, until `isOver`. Resolves with the number of pages. */
async function search(url: string, isOver: () => boolean): Promise<number> {
  const client = new HttpClient(url);
  let pages = 0;
  try {
    for (let after = ''; !isOver(); pages += 1) {
      const path = `/api/v1/traces?${new URLSearchParams({ q: query, ...(after === '' ? {} : { after }) }).toString()}`;
      const { status, body } = await client.send({ path, timeoutMs });
      if (status !== 200) throw new Error(`a search was answered with ${status}: ${body.toString('utf8')}`);
      after = (JSON.parse(body.toString('utf8')) as { next: string | null }).next ?? '';
    }
    return pages;
  } finally {
    client.close();
  }
}

export function renderBadSearch({ without, beside, pages }: BadSearchResult): string[] {
  const kinds: readonly (readonly [string, (phase: Phase) => number])[] = [
    ['export p50', ({ load }) => load.ack.p50],
    ['export p99', ({ load }) => load.ack.p99],
    ['lookup p50', ({ load }) => load.lookup.p50],
    ['lookup p99', ({ load }) => load.lookup.p99],
  ];
  const rows = kinds.map(([what, pick]) => {
    const meetsTarget = summarizeRatios(beside.map(pick), without.map(pick)).median <= barOfRatio;
    return [what, ...formatComparison(without, beside, pick), what.endsWith('p99') ? formatVerdict(meetsTarget) : ''];
  });
  const elections = [...without, ...beside].reduce((sum, phase) => sum + phase.elections, 0);
  return [
    `Beside a search that never ends (${query}, ${pages} pages, ${elections} elections), ms; the p99 may rise to ${barOfRatio} times:`,
    ...formatTable(['', 'without', 'with', 'ratio', ''], rows),
  ];
}
