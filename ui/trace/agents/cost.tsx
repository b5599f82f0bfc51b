/** What the calls of models cost in some traces, if anybody knows: the spans themselves, or the node by its `--prices`. */
import type { Usage, UsageAnswer } from '../../../src/common/http-answers.ts';
import { getJson } from '../../api.ts';
import { dollarText } from '../../format.ts';
import { useRequest } from '../../shared/use-request.ts';

type Priced = Pick<Usage, 'model' | 'cost'> & {
  readonly unpriced: Pick<Usage['unpriced'], 'calls'> & Partial<Usage['unpriced']>;
};

export interface TracesUsage {
  /** `value`: the id of the trace. */
  readonly usage: readonly Usage[];
  /** Not all calls were counted in time. */
  readonly isPart: boolean;
}

interface SomeTraces {
  readonly traceIds: readonly string[];
  /** ns since 1970: when the first of them began, and the last one ended. */
  readonly from: string;
  readonly to: string;
}

/** A longer query is refused. */
const tracesMost = 80;

/** Many SDKs name the conversation only on one span of a trace, so the traces are named. */
export async function askUsage({ traceIds, from, to }: SomeTraces, stop: AbortSignal): Promise<TracesUsage> {
  const parts: Promise<UsageAnswer>[] = [];
  for (let at = 0; at < traceIds.length; at += tracesMost) {
    const some = traceIds.slice(at, at + tracesMost).map((id) => `trace:${id}`);
    parts.push(getJson('/api/v1/usage', { q: some.join(' or '), by: 'trace', from, to }, stop));
  }
  const answers = await Promise.all(parts);
  return {
    usage: answers.flatMap(({ usage }) => usage),
    isPart: answers.some(({ searchedTo }) => searchedTo !== null),
  };
}

export function Cost(props: SomeTraces) {
  const { value } = useRequest(props.traceIds.join(' '), (stop) => askUsage(props, stop));
  return <>{value === null ? null : costSentence(value.usage, value.isPart)}</>;
}

const lacksTokens = ({ read, written }: Priced['unpriced']): boolean => read === 0 && written === 0;

/** `The tokens cost about $0.0071.` `isPart`: not all calls were counted in time. */
export function costSentence(usage: readonly Priced[], isPart = false): string {
  const costs = usage.flatMap(({ cost }) => cost ?? []);
  const unpriced = [
    ...new Set(
      usage.flatMap(({ model, unpriced: one }) => (one.calls > 0 && !lacksTokens(one) ? (model ?? 'a model') : [])),
    ),
  ];
  const hasUncounted = usage.some(({ unpriced: one }) => one.calls > 0 && lacksTokens(one));
  const cost = costs.reduce((sum, one) => sum + one, 0);
  return [
    ...(costs.length === 0
      ? []
      : [
          `The tokens cost ${unpriced.length === 0 && !isPart && !hasUncounted ? 'about' : 'more than'} ${dollarText(cost)}.`,
        ]),
    ...(unpriced.length === 0
      ? []
      : [`No price is known for ${unpriced.join(', ')}: the file of --prices can have it.`]),
    ...(hasUncounted ? ['Some calls reported no token counts.'] : []),
  ].join(' ');
}
