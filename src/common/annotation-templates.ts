/** The two Prometheus templates that annotations support: `{{ $value }}` and `{{ $labels.NAME }}`. */
import type { AlertGroup, AlertRuleStatus } from './alert-types.ts';

const templatePattern = /\{\{\s*\$(?:value|labels\.(\w+))\s*\}\}/g;
/** A text that repeats a long label could otherwise make a request too large for any receiver. */
const maxLength = 4_096;

/** Returns only the annotations that have a template. As in Prometheus, a missing label or value is empty. */
export function expandAnnotations(
  annotations: Readonly<Record<string, string>>,
  labels: Readonly<Record<string, string | undefined>>,
  value = '',
): Record<string, string> {
  const expand = (_: string, name?: string): string =>
    name === undefined ? value : ((Object.hasOwn(labels, name) ? labels[name] : undefined) ?? '');
  return Object.fromEntries(
    Object.entries(annotations)
      .filter(([, text]) => text.search(templatePattern) >= 0)
      .map(([name, text]) => [name, text.replaceAll(templatePattern, expand).slice(0, maxLength).toWellFormed()]),
  );
}

/** Like `expandAnnotations`, with the labels that one alert of the rule has. */
export const expandAlertAnnotations = (
  { alert, tenant, labels, annotations }: Pick<AlertRuleStatus, 'alert' | 'tenant' | 'labels' | 'annotations'>,
  { traceId, group, formattedValue }: { traceId?: string; group?: AlertGroup; formattedValue?: string | null },
): Record<string, string> =>
  expandAnnotations(
    annotations,
    { ...labels, alertname: alert, tenant, trace_id: traceId, ...group },
    formattedValue ?? '',
  );
