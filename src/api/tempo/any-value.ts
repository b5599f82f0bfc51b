/** Values in Tempo's JSON. */
import type { TypedAttribute } from '../../query/traceql/pipeline.ts';
import type { Scalar } from '../../query/traceql/ast.ts';

/** The form of OTLP JSON. A duration is text, such as `1m0.5s`. */
export function anyValue({ value, type }: Pick<TypedAttribute, 'value' | 'type'>): object {
  if (type === 'duration' && typeof value === 'bigint') return { stringValue: durationText(value) };
  if (value === undefined) return { stringValue: 'nil' };
  return typeof value === 'object' ? { arrayValue: { values: value.map(scalarValue) } } : scalarValue(value);
}

function scalarValue(value: Scalar): object {
  switch (typeof value) {
    case 'string':
      return { stringValue: value };
    case 'boolean':
      return { boolValue: value };
    case 'bigint':
      return { intValue: String(value) };
    default:
      return { doubleValue: value };
  }
}

/** As Go writes it: `0s`, `90ms`, `40m0s`. */
function durationText(ns: bigint): string {
  if (ns < 0n) return `-${durationText(-ns)}`;
  const unit = [
    ['ns', 1],
    ['µs', 1e3],
    ['ms', 1e6],
  ] as const;
  const small = unit.findLast(([, size]) => ns >= BigInt(size));
  if (ns === 0n) return '0s';
  if (ns < 1_000_000_000n && small !== undefined) return `${Number(ns) / small[1]}${small[0]}`;
  const minutes = ns / 60_000_000_000n;
  const seconds = `${Number(ns % 60_000_000_000n) / 1e9}s`;
  if (minutes === 0n) return seconds;
  const hours = minutes / 60n;
  return `${hours === 0n ? '' : `${hours}h`}${minutes % 60n}m${seconds}`;
}
