/** The two Prometheus templates that annotations support: `{{ $value }}` and `{{ $labels.NAME }}`. */

const templatePattern = /\{\{\s*\$(?:value|labels\.(\w+))\s*\}\}/g;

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
      .map(([name, text]) => [name, text.replaceAll(templatePattern, expand)]),
  );
}
