/** What listeners to events cost: CPU time of the nodes for each span, by turns with ten listeners and with none. */
import type { QuorateUnderTest } from '../harness/system-under-test.ts';
import { formatComparison, type Phase, type RunOptions, runPhase } from '../harness/phases.ts';
import { summarizeRatios } from '../harness/statistics.ts';
import { formatFigure, formatVerdict, formatTable } from '../harness/table.ts';
import { peakLoad } from '../load/load-messages.ts';

/** Phases, round by round. */
export interface EventsResult {
  readonly without: readonly Phase[];
  readonly beside: readonly Phase[];
  /** Bytes that all listeners got. */
  readonly heardBytes: number;
}

const listeners = 10;
const costMax = 1.25;
const warmUpSeconds = 2;

export async function measureEvents(quorate: QuorateUnderTest, { rounds, seconds }: RunOptions): Promise<EventsResult> {
  await quorate.load({ seconds: warmUpSeconds, ...peakLoad });
  const [without, beside]: [Phase[], Phase[]] = [[], []];
  let heardBytes = 0;
  const measure = (name: string, round: number): Promise<Phase> =>
    runPhase({ name, round }, quorate, { seconds, ...peakLoad });
  for (let round = 1; round <= rounds; round += 1) {
    without.push(await measure('nobody listens to events', round));
    const stop = new AbortController();
    const listening = Array.from({ length: listeners }, async (_, at) => {
      const { nodes } = quorate.cluster;
      heardBytes += await listenTo(nodes[at % nodes.length]?.http ?? '', stop.signal);
    });
    beside.push(await measure(`${listeners} listeners to events`, round));
    stop.abort();
    await Promise.all(listening);
  }
  return { without, beside, heardBytes };
}

/** Resolves with the bytes that came until `signal` was aborted. */
async function listenTo(url: string, signal: AbortSignal): Promise<number> {
  let bytes = 0;
  try {
    const { body } = await fetch(`${url}/api/v1/events`, { headers: { accept: 'text/event-stream' }, signal });
    for await (const chunk of (body ?? []) as AsyncIterable<Uint8Array>) bytes += chunk.length;
  } catch (error) {
    if (!signal.aborted) throw error;
  }
  return bytes;
}

export function renderEvents({ without, beside, heardBytes }: EventsResult): string[] {
  const cost = ({ cpuUsPerSpan }: Phase): number => cpuUsPerSpan;
  const { median } = summarizeRatios(beside.map(cost), without.map(cost));
  return [
    `CPU us a span at peak, beside ${listeners} listeners to events, which got ${formatFigure(heardBytes / 1e6)} MB:`,
    ...formatTable(
      ['nobody listens', `${listeners} listeners`, `ratio (bar ${costMax})`, ''],
      [[...formatComparison(without, beside, cost), formatVerdict(median <= costMax)]],
    ),
  ];
}
