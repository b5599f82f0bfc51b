/** What a click on the chart opens. */
import type { RankedTrace } from '../../../src/common/http-answers.ts';
import { getJson } from '../../api.ts';
import type { Area } from '../../charts/cells.tsx';
import { toNs } from '../../format.ts';
import { listTime, withLast } from './last.ts';
import { countedQuery, type Wanted } from './search.ts';
import { spanLink } from './single-spans.ts';

/** The address of the newest trace or span in a part of the chart; null: it has none. */
export async function newestIn(wanted: Wanted, { fromMs, toMs, over, upTo }: Area): Promise<string | null> {
  const q = countedQuery({ ...wanted, q: withLast(wanted.q, null) });
  const parameters = { ...listTime({ q, from: toNs(fromMs), to: toNs(toMs) }), over, upTo, limit: 1, matching: 1 };
  const { traces } = await getJson<{ traces: readonly RankedTrace[] }>('/api/v1/traces', parameters);
  const [trace] = traces;
  if (trace === undefined) return null;
  const [span] = trace.matching ?? [];
  return wanted.isSpans === true && span !== undefined ? spanLink({ trace, span }) : `/ui/trace/${trace.traceId}`;
}
