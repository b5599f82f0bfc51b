/** Arithmetic of metrics, such as the share of errors: `({ status = error } | rate()) / ({} | rate())`. */
import { calculate } from './arithmetic.ts';
import type { Note } from './run.ts';
import { chosen, type Series } from './series.ts';
import type { ArithmeticSign, Calculation } from './syntax.ts';

const nameLabel = '__name__';

type Side = readonly Series[] | bigint | number;

/**
 * Joins series with equal labels. One without labels goes with each of the other side, and a number with each value. Times at
 * which a side has no value, or at which it would be divided by zero, are left out.
 */
export function calculateSeries(
  { sign, choices }: Pick<Calculation, 'sign' | 'choices'>,
  left: Side,
  right: Side,
): Series[] {
  let series =
    typeof left === 'object' && typeof right === 'object'
      ? joined(left, sign, right)
      : typeof left === 'object'
        ? changed(left, (value) => calculate(value, sign, right as number))
        : changed(right as readonly Series[], (value) => calculate(left, sign, value));
  for (const choice of choices) series = chosen(series, choice);
  return series.filter(({ samples }) => samples.length > 0);
}

const changed = (series: readonly Series[], change: (value: number) => bigint | number | undefined): Series[] =>
  series.map(({ labels, samples }) => ({
    labels,
    samples: samples
      .map(({ atNs, value }) => ({ atNs, value: Number(change(value)) }))
      .filter(({ value }) => Number.isFinite(value)),
  }));

function joined(left: readonly Series[], sign: ArithmeticSign, right: readonly Series[]): Series[] {
  const [ours, others] = [byLabels(left), byLabels(right)];
  const series: Series[] = [];
  for (const key of (others.has('') ? ours : others).keys()) {
    const [one, other] = [ours.get(key) ?? ours.get(''), others.get(key) ?? others.get('')];
    if (one === undefined || other === undefined) continue;
    const values = new Map(other.samples.map(({ atNs, value }) => [atNs, value]));
    const samples = one.samples.flatMap(({ atNs, value }) => {
      const result = Number(calculate(value, sign, values.get(atNs) ?? Number.NaN));
      return Number.isFinite(result) ? [{ atNs, value: result }] : [];
    });
    if (samples.length > 0) series.push({ labels: joinedLabels(one.labels, sign, other.labels), samples });
  }
  return series;
}

const byLabels = (series: readonly Series[]): ReadonlyMap<string, Series> =>
  new Map(
    series.map((one) => [
      one.labels
        .filter(({ name }) => name !== nameLabel)
        .map(({ name, value }) => `${name} ${typeof value} ${String(value)}`)
        .join('\0'),
      one,
    ]),
  );

/** The name says what was calculated. */
function joinedLabels(left: readonly Note[], sign: string, right: readonly Note[]): readonly Note[] {
  const nameIn = (labels: readonly Note[]): Note | undefined => labels.find(({ name }) => name === nameLabel);
  const [one, other] = [nameIn(left), nameIn(right)];
  const name =
    one === undefined || other === undefined
      ? []
      : [{ ...one, value: `(${String(one.value)} ${sign} ${String(other.value)})` }];
  const known = new Set(left.map((label) => label.name));
  const labels = [...left, ...right.filter((label) => !known.has(label.name))];
  return [...name, ...labels.filter((label) => label.name !== nameLabel)];
}
