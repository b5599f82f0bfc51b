/** Describes the metrics of a node or gateway, with their types and labels. */
import { type Metric, Registry } from '@prometheus-io/client';
import { vi } from 'vitest';

/**
 * Returns a function that describes the metrics at a URL. Also captures the declared labels of metrics registered from
 * now on, because some metrics have no series for a long time.
 */
export function recordMetrics(): (url: string) => Promise<string[]> {
  const { mock } = vi.spyOn(Registry.prototype, 'registerMetric');
  return async (url) => {
    const text = await (await fetch(`${url}/metrics`)).text();
    const declaredLabels = mock.calls.flatMap(([metric]) => {
      const { name, labelNames = [] } = metric as Metric & { name: string; labelNames?: readonly string[] };
      return labelNames.map((label) => `${name}{${label}}`);
    });
    const usedLabels = [...text.matchAll(/^(\w+?)(?:_count)?\{(.*)\} /gm)].flatMap(([, name, labels = '']) =>
      [...labels.matchAll(/(\w+)="/g)].map(([, label]) => `${name}{${label}}`),
    );
    return [...text.matchAll(/^# TYPE (\S+) (\S+)$/gm)].flatMap(([, name, type]) => [
      `metric ${name} ${type}`,
      ...[...declaredLabels, ...usedLabels]
        .filter((entry) => entry.startsWith(`${name}{`))
        .map((entry) => `metric ${entry}`),
    ]);
  };
}
