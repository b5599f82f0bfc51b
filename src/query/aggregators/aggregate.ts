/**
 * Runs an aggregation in the cheapest way that gives an exact result: from rollups if they decide the condition and the
 * groups, and otherwise by a scan, which omits the oldest spans if it cannot finish in time.
 *
 * A span counts in the minute of its start (rule S5 in docs/protocol.md), so a chart and a search of the same range
 * cover the same spans.
 */
import { limits } from '../../common/limits.ts';
import type { ReadView, RollupWindow } from '../read-view.ts';
import { addRollups, type RollupRequest } from '../rollups/aggregate-rollups.ts';
import { type Aggregated, AggregateScan } from './aggregate-scan.ts';
import type { Aggregator } from './aggregator.ts';
import { toCountBounds } from '../count-bounds.ts';

export type { Aggregated };

export interface AggregateRequest extends Omit<RollupRequest, 'deadlineMs'> {
  /** Restricts the result to one source. By default, a scan follows if the rollups cannot produce it. */
  readonly source?: 'spans';
}

/** Leaves some of the view's time for the partial result, because the read fails at the view's deadline. */
function withDeadline(view: ReadView, request: AggregateRequest): AggregateRequest & RollupRequest {
  const nowMs = view.clock.monotonicMs();
  const remainingMs = view.deadlineMs - nowMs;
  const deadlineMs =
    view.progress === undefined
      ? nowMs + Math.min(0.8 * remainingMs, limits.searchStreamMs)
      : view.deadlineMs - Math.min(0.2 * remainingMs, limits.querySliceMs);
  return { ...request, deadlineMs, allowsPartialRollups: true };
}

/**
 * During a long scan, `onProgress` periodically receives the partial result. Throws a PatternError if the condition has
 * an invalid or oversized pattern.
 */
export async function aggregate<Result extends object>(
  view: ReadView,
  aggregateRequest: AggregateRequest,
  createAggregator: () => Aggregator<Result>,
  onProgress?: (partial: Aggregated<Result>) => void,
): Promise<Aggregated<Result>> {
  const request = withDeadline(view, aggregateRequest);
  const windows = await view.rollupWindows(request.grid.time);
  const result =
    request.source === 'spans' ? null : await readRollups(view, windows, request, createAggregator(), createAggregator);
  if (result !== null) return result;
  const indexWindows = windows.map((window) => window.unpurged ?? window);
  return new AggregateScan(view, request, createAggregator()).scanAll(indexWindows, onProgress);
}

/** Like `aggregate`, but resolves with null if the rollups cannot produce the result. */
export async function aggregateRollups<Result extends object>(
  view: ReadView,
  request: AggregateRequest,
  createAggregator: () => Aggregator<Result>,
): Promise<Aggregated<Result> | null> {
  const windows = await view.rollupWindows(request.grid.time);
  return readRollups(view, windows, withDeadline(view, request), createAggregator(), createAggregator);
}

async function readRollups<Result extends object>(
  view: ReadView,
  windows: readonly RollupWindow[],
  request: RollupRequest,
  aggregator: Aggregator<Result>,
  createAggregator: () => Aggregator<Result>,
): Promise<Aggregated<Result> | null> {
  const outcome = await addRollups(view, windows, request, aggregator, createAggregator);
  if (outcome === null) return null;
  const { uncountedWindows, maxDuplicates } = outcome;
  const counted = toCountBounds(aggregator.spanCount, maxDuplicates);
  return { ...aggregator.result(), counted, uncountedWindows };
}
