/** Converts TraceQL values to Tempo's JSON. */
import { nsPerMinute, nsPerMs, nsPerSecond, nsPerUs } from '../../common/units.ts';
import type { TypedAttribute } from '../../query/traceql/pipeline.ts';
import type { Scalar } from '../../query/traceql/ast.ts';

/**
 * Returns an OTLP JSON AnyValue. A duration becomes a string such as `1m0.5s`. Grafana cannot read arrays, so a
 * single element stands for its array, as in Tempo, and any other array becomes a JSON string.
 */
export function toAnyValue({ value, type }: Pick<TypedAttribute, 'value' | 'type'>): object {
  if (type === 'duration' && typeof value === 'bigint') return { stringValue: formatGoDuration(value) };
  if (value === undefined) return { stringValue: 'nil' };
  if (typeof value !== 'object') return scalarToAnyValue(value);
  if (value.length === 1) return scalarToAnyValue(value[0] as Scalar);
  const elements = value.map((element) => (typeof element === 'string' ? JSON.stringify(element) : String(element)));
  return { stringValue: `[${elements.join(',')}]` };
}

function scalarToAnyValue(value: Scalar): object {
  switch (typeof value) {
    case 'string':
      return { stringValue: value };
    case 'boolean':
      return { boolValue: value };
    case 'bigint':
      return { intValue: String(value) };
    default:
      return { doubleValue: toJsonDouble(value) };
  }
}

/** JSON has no NaN or infinities, so protobuf's JSON mapping writes them as strings. */
export const toJsonDouble = (value: number): number | string => (Number.isFinite(value) ? value : String(value));

/** Formats a duration like Go's `time.Duration`: `0s`, `90ms`, `40m0s`. */
function formatGoDuration(ns: bigint): string {
  if (ns < 0n) return `-${formatGoDuration(-ns)}`;
  if (ns === 0n) return '0s';
  if (ns < nsPerUs) return `${ns}ns`;
  if (ns < nsPerMs) return `${Number(ns) / 1e3}µs`;
  if (ns < nsPerSecond) return `${Number(ns) / 1e6}ms`;
  const minutes = ns / nsPerMinute;
  const secondsText = `${Number(ns % nsPerMinute) / 1e9}s`;
  if (minutes === 0n) return secondsText;
  const hours = minutes / 60n;
  return `${hours === 0n ? '' : `${hours}h`}${minutes % 60n}m${secondsText}`;
}
