/**
 * Lists all groups of an aggregation as CSV. Each step is an aggregation of its own. If its groups do not fit in one
 * table, each hash partition of them is.
 */
import type { AggregateResponse } from '../../common/aggregate-response.ts';
import { listAggregateCsvRows, listExportNotes } from '../../common/aggregate-table.ts';
import { formatCsv } from '../../common/csv.ts';
import { formatZonedIsoTime } from '../../common/time-zone.ts';
import { nsPerMs } from '../../common/units.ts';
import { allKeys, type KeyPartition, splitPartition } from '../../query/keys/key-partition.ts';
import type { MeasureRequest } from '../../query/measure/group-ranking.ts';
import { createMeasureGrid } from '../../query/measure/measure-plan.ts';
import { getStepRange, getStepStartNs } from '../../query/scan/step-grid.ts';
import type { AggregationResult, Consistency } from '../../service/views/consistency.ts';
import { measurePartition } from '../../service/measure-spans.ts';
import type { ExportPart, RunQuery } from './export-response.ts';

const partitionFanOut = 4;
const rowsPerPart = 2_048;

export async function* listGroupParts(
  run: RunQuery,
  consistency: Consistency | null,
  request: MeasureRequest,
): AsyncGenerator<ExportPart> {
  const { stepMs = null, timeZone = 'UTC' } = request;
  const grid = createMeasureGrid(request);
  let hasHeader = false;
  for (let step = 0; step < grid.count; step += 1) {
    const stepRequest = { ...request, time: getStepRange(grid, step), stepMs: null, limit: Infinity };
    const time = stepMs === null ? [] : [formatZonedIsoTime(timeZone, Number(getStepStartNs(grid, step) / nsPerMs))];
    let stepFraction = 0;
    for await (const { result, gaps, share } of listPartitions(run, consistency, stepRequest, allKeys)) {
      const [header = [], ...rows] = listAggregateCsvRows({ ...result, others: null }, String);
      const fraction = (step + (stepFraction += share)) / grid.count;
      const data = hasHeader ? '' : formatCsv([[...time.map(() => 'time'), ...header]]);
      hasHeader = true;
      yield { data, rows: 0, fraction, gaps, warnings: listExportNotes(result) };
      for (let start = 0; start < rows.length; start += rowsPerPart) {
        const part = rows.slice(start, start + rowsPerPart).map((row) => [...time, ...row]);
        yield { data: formatCsv(part), rows: part.length, fraction };
      }
    }
  }
}

async function* listPartitions(
  run: RunQuery,
  consistency: Consistency | null,
  request: MeasureRequest,
  rowPartition: KeyPartition,
): AsyncGenerator<AggregationResult<AggregateResponse> & { readonly share: number }> {
  const result = await run((reads) => measurePartition(reads, consistency, { ...request, rowPartition }));
  if (result !== null) yield { ...result, share: 1 / rowPartition.count };
  else
    for (const part of splitPartition(rowPartition, partitionFanOut))
      yield* listPartitions(run, consistency, request, part);
}
