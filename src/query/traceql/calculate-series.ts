/** Arithmetic on metrics, such as an error ratio: `({ status = error } | rate()) / ({} | rate())`. */
import { applyArithmetic } from './arithmetic.ts';
import type { Calculation } from './ast.ts';
import type { TypedAttribute } from './pipeline.ts';
import {
  applySeriesFilters,
  createColumn,
  type Labels,
  nameLabel,
  rowsPerYield,
  type SeriesJob,
  type SeriesTable,
  toLabelsKey,
} from './series-table.ts';

type SeriesOperand = SeriesTable | bigint | number;

/**
 * Joins series that have equal labels. A series without labels pairs with every series of the other side, and a number
 * with every sample. Samples that are missing on either side, or that divide by zero, are dropped. At least one operand
 * must be a table, and two tables must have the same steps.
 */
export function* calculateSeries(
  { operator, seriesFilters }: Pick<Calculation, 'operator' | 'seriesFilters'>,
  leftOperand: SeriesOperand,
  rightOperand: SeriesOperand,
): SeriesJob<SeriesTable> {
  const { timesNs } = (typeof leftOperand === 'object' ? leftOperand : rightOperand) as SeriesTable;
  const [left, right] = [toTable(leftOperand, timesNs), toTable(rightOperand, timesNs)];
  const [leftByLabels, rightByLabels] = [yield* indexByLabels(left), yield* indexByLabels(right)];
  const rows: Labels[] = [];
  const leftRows: number[] = [];
  const rightRows: number[] = [];
  for (const key of (rightByLabels.has('') ? leftByLabels : rightByLabels).keys()) {
    const leftRow = leftByLabels.get(key) ?? leftByLabels.get('');
    const rightRow = rightByLabels.get(key) ?? rightByLabels.get('');
    if (leftRow === undefined || rightRow === undefined) continue;
    if (rows.length % rowsPerYield === 0) yield;
    const [leftLabels, rightLabels] = [left.rows[leftRow] as Labels, right.rows[rightRow] as Labels];
    if (typeof leftOperand !== 'object') rows.push(rightLabels);
    else rows.push(typeof rightOperand === 'object' ? mergeLabels(leftLabels, operator, rightLabels) : leftLabels);
    leftRows.push(leftRow);
    rightRows.push(rightRow);
  }
  const readStep: SeriesTable['readStep'] = function* (stepIndex) {
    const [leftColumn, rightColumn] = [yield* left.readStep(stepIndex), yield* right.readStep(stepIndex)];
    yield;
    const column = createColumn(rows.length);
    for (let row = 0; row < rows.length; row += 1) {
      const leftRow = leftRows[row] as number;
      const rightRow = rightRows[row] as number;
      const rightValue = rightColumn.values[rightRow] as number;
      if (leftColumn.isPresent[leftRow] === 0 || rightColumn.isPresent[rightRow] === 0) continue;
      if (operator === '/' && rightValue === 0) continue;
      column.values[row] = Number(applyArithmetic(leftColumn.values[leftRow] as number, operator, rightValue));
      column.isPresent[row] = 1;
    }
    return column;
  };
  return applySeriesFilters({ rows, timesNs, readStep }, seriesFilters);
}

/** A number becomes a constant series without labels. */
function toTable(operand: SeriesOperand, timesNs: readonly bigint[]): SeriesTable {
  if (typeof operand === 'object') return operand;
  return {
    rows: [[]],
    timesNs,
    *readStep() {
      yield;
      return { values: Float64Array.of(Number(operand)), isPresent: Uint8Array.of(1) };
    },
  };
}

function* indexByLabels({ rows }: SeriesTable): SeriesJob<ReadonlyMap<string, number>> {
  const rowsByKey = new Map<string, number>();
  for (const [row, labels] of rows.entries()) {
    if (row % rowsPerYield === 0) yield;
    rowsByKey.set(toLabelsKey(labels, [nameLabel]), row);
  }
  return rowsByKey;
}

/** The name label of the result describes the calculation. */
function mergeLabels(
  left: readonly TypedAttribute[],
  operator: string,
  right: readonly TypedAttribute[],
): readonly TypedAttribute[] {
  const findName = (labels: readonly TypedAttribute[]): TypedAttribute | undefined =>
    labels.find(({ name }) => name === nameLabel);
  const [leftName, rightName] = [findName(left), findName(right)];
  const name =
    leftName === undefined || rightName === undefined
      ? []
      : [{ ...leftName, value: `(${String(leftName.value)} ${operator} ${String(rightName.value)})` }];
  const leftNames = new Set(left.map((label) => label.name));
  const labels = [...left, ...right.filter((label) => !leftNames.has(label.name))];
  return [...name, ...labels.filter((label) => label.name !== nameLabel)];
}
