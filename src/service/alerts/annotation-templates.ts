/** The two Prometheus templates that annotations support: `{{ $value }}` and `{{ $labels.NAME }}`. */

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
