/** Measures the cost of event subscribers: CPU time per span, alternating between ten subscribers and none. */
import type { QuorateUnderTest } from '../harness/system-under-test.ts';
import { formatComparison, type Phase, type RunOptions, runPhase } from '../harness/phases.ts';
import { summarizeRatios } from '../harness/statistics.ts';
import { formatFigure, formatVerdict, formatTable } from '../harness/table.ts';
import { peakLoad } from '../load/load-messages.ts';

/** One phase per round, without subscribers (`without`) and with them (`beside`). */
export interface EventsResult {
  readonly without: readonly Phase[];
  readonly beside: readonly Phase[];
  /** Total bytes received by all subscribers. */
  readonly heardBytes: number;
}

const subscriberCount = 10;
const maxCpuRatio = 1.25;
const warmUpSeconds = 2;

export async function measureEvents(quorate: QuorateUnderTest, { rounds, seconds }: RunOptions): Promise<EventsResult> {
  await quorate.runLoad({ seconds: warmUpSeconds, ...peakLoad });
  const [baseline, withSubscribers]: [Phase[], Phase[]] = [[], []];
  let receivedBytes = 0;
  const measure = (name: string, round: number): Promise<Phase> =>
    runPhase({ name, round }, quorate, { seconds, ...peakLoad });
  for (let round = 1; round <= rounds; round += 1) {
    baseline.push(await measure('no event subscribers', round));
    const controller = new AbortController();
    const subscriptions = Array.from({ length: subscriberCount }, async (_, index) => {
      const { nodes } = quorate.cluster;
      receivedBytes += await subscribe(nodes[index % nodes.length]?.http ?? '', controller.signal);
    });
    withSubscribers.push(await measure(`${subscriberCount} event subscribers`, round));
    controller.abort();
    await Promise.all(subscriptions);
  }
  return { without: baseline, beside: withSubscribers, heardBytes: receivedBytes };
}

/** Subscribes until `signal` is aborted. Returns the number of bytes received. */
async function subscribe(url: string, signal: AbortSignal): Promise<number> {
  let bytes = 0;
  try {
    const { body } = await fetch(`${url}/api/v1/events`, { headers: { accept: 'text/event-stream' }, signal });
    for await (const chunk of (body ?? []) as AsyncIterable<Uint8Array>) bytes += chunk.length;
  } catch (error) {
    if (!signal.aborted) throw error;
  }
  return bytes;
}

export function renderEvents({
  without: baseline,
  beside: withSubscribers,
  heardBytes: receivedBytes,
}: EventsResult): string[] {
  const getCpuUsPerSpan = ({ cpuUsPerSpan }: Phase): number => cpuUsPerSpan;
  const { median } = summarizeRatios(withSubscribers.map(getCpuUsPerSpan), baseline.map(getCpuUsPerSpan));
  return [
    `CPU us per span at peak, with ${subscriberCount} event subscribers that received ${formatFigure(receivedBytes / 1e6)} MB:`,
    ...formatTable(
      ['no subscribers', `${subscriberCount} subscribers`, `ratio (target <= ${maxCpuRatio})`, ''],
      [[...formatComparison(baseline, withSubscribers, getCpuUsPerSpan), formatVerdict(median <= maxCpuRatio)]],
    ),
  ];
}
