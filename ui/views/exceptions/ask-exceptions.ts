/** Exceptions that spans have noted, by service and type. TraceQL counts by several attributes at once, and takes those of one event. */
import { getJson, type QueryParameters } from '../../api.ts';
import { formatAttributeCondition, formatQueryValue } from '../../search-box/query-syntax.ts';
import type { Period } from '../../shared/period.ts';

/** Of `GET /tempo/api/metrics/query` and `query_range`. */
interface MetricSeries {
  readonly labels: readonly { readonly value: Readonly<Record<string, string | number | boolean>> }[];
  readonly value?: number;
  readonly samples?: readonly { readonly timestampMs: string; readonly value?: number }[];
}
export interface MetricAnswer {
  readonly series: readonly MetricSeries[];
  /** There if the time was up before everything was counted. */
  readonly metrics?: { readonly totalJobs?: number };
}

export interface Exception {
  readonly service: string;
  /** null: the spans do not say it. */
  readonly type: string | null;
  /** The most frequent one, and how many others there are. */
  readonly message: string | null;
  readonly otherMessages: number;
  readonly total: number;
  /** For each step of time. */
  readonly counts: readonly number[];
  /** The first and the last are in steps that begin and end then. */
  readonly firstMs: number;
  readonly lastMs: number;
}

export interface Exceptions {
  readonly all: readonly Exception[];
  readonly stepMs: number;
  /** Older ones may be missing. */
  readonly isPart: boolean;
}

/** `service` null: of all services. */
export function metricsFor(service: string | null): { readonly counted: string; readonly messages: string } {
  const own = service === null ? '' : `resource.service.name = ${JSON.stringify(service)} && `;
  const some = `{ ${own}(event.exception.type != nil || event.exception.message != nil) } | count_over_time()`;
  const by = 'resource.service.name, event.exception.type';
  return { counted: `${some} by (${by})`, messages: `${some} by (${by}, event.exception.message)` };
}

const steps = 60;
const leastStepMs = 15_000;

export async function askExceptions(service: string | null, period: Period, stop: AbortSignal): Promise<Exceptions> {
  const asked = metricsFor(service);
  const { from, to } = period.getParameters();
  const time: QueryParameters = period.last === null ? { start: from, end: to } : { since: period.last };
  const stepMs = Math.max(leastStepMs, Math.ceil(period.lengthMs / steps / 1_000) * 1_000);
  const [counted, messages] = await Promise.all([
    getJson<MetricAnswer>(
      '/tempo/api/metrics/query_range',
      { q: asked.counted, ...time, step: `${stepMs / 1_000}s` },
      stop,
    ),
    getJson<MetricAnswer>('/tempo/api/metrics/query', { q: asked.messages, ...time }, stop),
  ]);
  return {
    all: exceptionsIn(counted, messages, stepMs),
    stepMs,
    isPart: [counted, messages].some(({ metrics }) => metrics?.totalJobs !== undefined),
  };
}

/** TraceQL writes what is missing so. */
const missing = 'nil';

function labelsOf({ labels }: MetricSeries): readonly (string | null)[] {
  const texts = labels.map(({ value }) => String(Object.values(value)[0] ?? missing));
  return texts.map((text) => (text === missing ? null : text));
}

/** The most frequent first. */
export function exceptionsIn(counted: MetricAnswer, messages: MetricAnswer, stepMs: number): Exception[] {
  const keyOf = (labels: readonly (string | null)[]): string => JSON.stringify(labels.slice(0, 2));
  const byException = Map.groupBy(messages.series, (series) => keyOf(labelsOf(series)));
  return counted.series
    .flatMap((series): Exception[] => {
      const [service, type = null] = labelsOf(series);
      const samples = series.samples ?? [];
      const some = samples.filter(({ value = 0 }) => value > 0);
      const [first, last] = [some[0], some.at(-1)];
      if (first === undefined || last === undefined) return [];
      const said = (byException.get(keyOf([service ?? null, type])) ?? []).toSorted(
        (a, b) => (b.value ?? 0) - (a.value ?? 0),
      );
      return [
        {
          service: service ?? '',
          type,
          otherMessages: Math.max(0, said.length - 1),
          message: said[0] === undefined ? null : (labelsOf(said[0])[2] ?? null),
          total: some.reduce((sum, { value = 0 }) => sum + value, 0),
          counts: samples.map(({ value = 0 }) => value),
          firstMs: Number(first.timestampMs) - stepMs,
          lastMs: Number(last.timestampMs),
        },
      ];
    })
    .toSorted((a, b) => b.total - a.total);
}

/** Finds the spans with this exception; with `message`, only those that say this. */
export function queryFor({ service, type }: Exception, message: string | null = null): string {
  const said = message === null ? [] : [formatAttributeCondition('exception.message', message, true)];
  const thrown =
    type === null
      ? message === null
        ? ['exception.message=*']
        : []
      : [formatAttributeCondition('exception.type', type, true)];
  return [`service:${formatQueryValue(service)}`, ...thrown, ...said].join(' ');
}
