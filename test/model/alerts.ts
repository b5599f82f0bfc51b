/** Compares the open alerts of each tenant's rule (see `formatRulesFile`) with the model. */
import type { AlertsResponse } from '../../src/common/alert-types.ts';
import { parseTraceKey, toTraceKey } from '../support/trace-keys.ts';
import { type Context, formatResponse } from './context.ts';
import type { ModelSpan } from './model.ts';
import { formatTrace } from './workload.ts';

const isInLog = (span: ModelSpan): boolean => span.state === 'stored' && span.isInLog;

/** Returns a difference from the model, or null if there is none. Evaluation is asynchronous, so the caller polls. */
export async function compareAlerts(context: Context): Promise<string | null> {
  const { configuration, deployment, model } = context;
  if (!configuration.hasAlertRules) return null;
  const openTraces = new Set<string>();
  for (const cell of deployment.cells)
    for (const tenant of configuration.tenants) {
      const response = await deployment.request('/api/v1/alerts', { url: deployment.getCellUrl(cell), tenant });
      const { rules } = response.status === 200 ? (JSON.parse(response.text) as AlertsResponse) : { rules: [] };
      const [status] = rules;
      if (rules.length !== 1 || status?.tenant !== tenant || status.state === 'waiting' || status.error !== null)
        return `the alert rules of ${tenant} in cell ${cell.name} are ${formatResponse(response)}`;
      for (const { traceId } of status.openTraces) openTraces.add(toTraceKey({ tenant, traceId }));
    }
  for (const trace of new Set([...openTraces, ...model.listTraces()])) {
    const listSpans = (service: string): ModelSpan[] =>
      model.spans.filter((span) => span.trace === trace && span.service === service && span.isRecord !== true);
    const [payments, carts] = [listSpans('payment'), listSpans('cart')];
    // Without `--alert-gateway`, a cell does not see the spans of the others.
    const isResolved = deployment.cells.length === 1 && carts.some(isInLog);
    // The index does not distinguish tenants, so an expired span of any of them makes the trace incomplete.
    const isWhole = model.spans.every((span) => span.isInLog || !span.trace.startsWith(parseTraceKey(trace).traceId));
    if (openTraces.has(trace) && (model.deleted.has(trace) || payments.length === 0 || isResolved))
      return `${formatTrace(trace)} has an open alert`;
    if (!openTraces.has(trace) && isWhole && payments.some(isInLog) && carts.length === 0)
      return `${formatTrace(trace)} has no open alert`;
  }
  if (openTraces.size > 0) context.cover('open alert');
  return null;
}
