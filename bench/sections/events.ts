/** Measures the cost of event subscribers: CPU time per span, alternating between ten subscribers and none. */
import { withBackground } from '../harness/clients.ts';
import {
  formatComparison,
  type Phase,
  runPhase,
  type Comparison,
  comparePhases,
  phaseMetrics,
} from '../harness/phases.ts';
import type { SharedClusterContext } from '../harness/section-context.ts';
import { sum } from '../harness/statistics.ts';
import { formatFigure, formatVerdict, formatTable } from '../harness/table.ts';
import { peakLoad } from '../load/load-messages.ts';

export interface EventsResult extends Comparison {
  /** Total bytes received by all subscribers. */
  readonly heardBytes: number;
}

const subscriberCount = 10;
const maxCpuRatio = 1.25;
const warmUpSeconds = 2;

export async function measureEvents({ quorate, rounds, seconds }: SharedClusterContext): Promise<EventsResult> {
  await quorate.runLoad({ seconds: warmUpSeconds, ...peakLoad });
  const { nodes } = quorate.cluster;
  const urls = Array.from({ length: subscriberCount }, (_, index) => nodes[index % nodes.length]?.http ?? '');
  const measure = (name: string, round: number): Promise<Phase> =>
    runPhase({ name, round }, quorate, { seconds, ...peakLoad });
  const result = { without: [] as Phase[], beside: [] as Phase[], heardBytes: 0 };
  for (let round = 1; round <= rounds; round += 1) {
    result.without.push(await measure('no event subscribers', round));
    const [receivedBytes, phase] = await withBackground(
      (signal) => Promise.all(urls.map((url) => subscribe(url, signal))),
      () => measure(`${subscriberCount} event subscribers`, round),
    );
    result.heardBytes += sum(receivedBytes);
    result.beside.push(phase);
  }
  return result;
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

export function renderEvents({ without, beside, heardBytes }: EventsResult): string[] {
  const { cpuUsPerSpan } = phaseMetrics;
  const verdict = formatVerdict(comparePhases(without, beside, cpuUsPerSpan).median <= maxCpuRatio);
  return [
    `CPU us per span at peak, with ${subscriberCount} event subscribers that received ${formatFigure(heardBytes / 1e6)} MB:`,
    ...formatTable(
      ['no subscribers', `${subscriberCount} subscribers`, `ratio (target <= ${maxCpuRatio})`, ''],
      [[...formatComparison(without, beside, cpuUsPerSpan), verdict]],
    ),
  ];
}
