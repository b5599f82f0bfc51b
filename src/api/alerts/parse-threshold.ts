/** Parses the condition of a threshold rule, such as `error_rate > 5%` or `p99 >= 300ms`. */
import { getMeasureUnit, type MeasureUnit, parseMeasure } from '../../common/measures.ts';
import { everySpan } from '../../query/language/query.ts';
import { planMeasures } from '../../query/measure/measure-plan.ts';
import type { Threshold } from '../../service/alerts/alert-rule.ts';

const nsByUnit = { ns: 1, us: 1e3, µs: 1e3, ms: 1e6, s: 1e9, m: 60e9, min: 60e9, h: 3_600e9 };

/** Throws an error that explains the expected form. */
export function parseThreshold(condition: string): Threshold {
  const [, left, operator, right = ''] = /^(.+)([<>]=?)([^<>]+)$/.exec(condition) ?? [];
  if (left === undefined) throw new Error('use a measure, one of > >= < <=, and a value, as in `error_rate > 5%`');
  const measure = parseMeasure(left);
  // Planning rejects an operand that cannot be measured.
  planMeasures({ traces: { kind: 'some', spans: everySpan }, time: { fromNs: 0n, toNs: 1n }, measures: [measure] });
  const bound =
    measure.kind === 'cost'
      ? parseBound(right.trim().replace(/^\$/, ''), 'number')
      : parseBound(right.trim(), getMeasureUnit(measure));
  return { condition, measure, operator: operator as Threshold['operator'], bound };
}

/** Returns the value in the unit of the aggregation API. */
function parseBound(text: string, unit: MeasureUnit): Threshold['bound'] {
  const [, digits = '', suffix] = /^(-?(?:\d{1,30}(?:\.\d+)?|\.\d+)(?:e[+-]?\d\d?)?)\s*([a-zµ%/]*)$/.exec(text) ?? [];
  const value = Number(digits);
  const createError = (expectation: string): Error =>
    new Error(`${JSON.stringify(text.slice(0, 64))} must be ${expectation}`);
  if (unit === 'nanoseconds') {
    const [, ns] = Object.entries(nsByUnit).find(([name]) => name === suffix) ?? [];
    if (ns === undefined) throw createError('a duration with a unit, such as 300ms or 1.5s');
    return Math.round(value * ns);
  }
  if (unit === 'ratio') {
    // Rounding makes 0.7% equal to 7 errors in 1,000 spans.
    const ratio = suffix === '%' ? Number((value / 100).toPrecision(15)) : suffix === '' ? value : -1;
    if (ratio < 0 || ratio > 1) throw createError('a percentage such as 5%, or a fraction from 0 to 1');
    return ratio;
  }
  if (suffix !== '' && !(unit === 'per-second' && suffix === '/s'))
    throw createError('a plain number, such as 1500 or 0.5');
  return /^-?\d+$/.test(digits) && !Number.isSafeInteger(value) ? BigInt(digits) : value;
}
