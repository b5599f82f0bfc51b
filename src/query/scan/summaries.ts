/** Reads names from the summaries of index windows, for listings. */
import { limits } from '../../common/limits.ts';
import type { SeriesLabels } from '../../store/blocks/series-labels.ts';
import type { WindowSummary } from '../../store/index/window-summary.ts';
import type { ReadView, RollupWindow, ViewWindow } from '../read-view.ts';
import { getStartUpperBound, type TimeRangeNs } from '../time/time-range.ts';
import type { CandidateBlock } from './candidate-blocks.ts';
import { type Sample, sampleBlocks } from './sample.ts';

/**
 * Returns the labels of the visible series in a window. If its summary has reached its series limit, the labels come
 * from its rollups, which have no such limit.
 */
export async function readLabels(
  { visibility }: ReadView,
  window: Pick<RollupWindow, 'summary' | 'readRollups'>,
): Promise<SeriesLabels[]> {
  const summary = await window.summary();
  const rollups = summary?.isFull === true ? await window.readRollups() : null;
  const labels: readonly (SeriesLabels | null)[] = (rollups ?? summary)?.labels ?? [];
  return labels.filter((series): series is SeriesLabels => series !== null && visibility.allowsLabels(series));
}

/**
 * Returns a function that reads the attribute names of a window. A summary does not record which service has an
 * attribute, so this returns null for a restricted view, whose names must come from a sample of its spans.
 * Likewise, the function returns `hidden` for a window that has other tenants' spans, although this node has no tenants.
 */
export function createAttributeNameReader({
  visibility,
}: ReadView): ((window: ViewWindow) => Promise<Pick<WindowSummary, 'names' | 'blocks'> | 'hidden' | null>) | null {
  if (visibility.isRestricted) return null;
  return async (window) => {
    const summary = await window.summary();
    const hasHiddenTenant = summary?.labels.some(
      (labels) => labels !== null && !visibility.allowsTenant(labels.tenant),
    );
    return hasHiddenTenant === true ? 'hidden' : summary;
  };
}

export interface ListingFilter {
  readonly time: TimeRangeNs;
  /** Null selects all services. */
  readonly service: string | null;
  /** Only blocks that may have this attribute are needed. */
  readonly key?: string;
  /** Selects further blocks, whose spans may get that attribute from log records. */
  readonly hasRecords?: ((block: Pick<CandidateBlock, 'window' | 'index'>) => boolean) | null;
}

/** Samples the spans that pass the filter, as `sampleBlocks` does. */
export async function sampleSpansForListing(
  view: ReadView,
  filter: ListingFilter,
  visit: Parameters<typeof sampleBlocks>[3],
): Promise<Sample> {
  const visibility = view.visibility.narrow(filter.service === null ? null : [filter.service]);
  return sampleBlocks({ ...view, visibility }, await findListingBlocks(view, filter), filter.time, visit);
}

/**
 * Returns the blocks that may have spans which pass the filter, newest window first. A block whose summary lists no
 * visible series is eligible only if it has a series with unknown labels, and the client may read unlabeled spans.
 */
export async function findListingBlocks(
  view: ReadView,
  { time, service, key, hasRecords }: ListingFilter,
): Promise<CandidateBlock[]> {
  const { isRestricted } = view.visibility;
  const visibility = view.visibility.narrow(service === null ? null : [service]);
  const includesUnlabeled = !isRestricted || visibility.includesUnlabeled;
  // A block lists the attributes of all its services, so pruning by name would reveal that a hidden span has one.
  const requiredKey = isRestricted ? undefined : key;
  const candidates: CandidateBlock[] = [];
  const findBlocks = function* (window: ViewWindow, summary: WindowSummary): Generator<void, void, void> {
    const nameId = requiredKey === undefined ? null : summary.names.indexOf(requiredKey);
    // Once a summary has reached its series limit, its unlabeled catch-all series can hold spans of any service.
    const includesCatchAll = includesUnlabeled || (summary.isFull && view.visibility.includesAllServices);
    const isSeriesSelected = summary.labels.map((labels) =>
      labels === null ? includesCatchAll : visibility.allowsLabels(labels),
    );
    for (const block of summary.blocks) {
      const { index } = block;
      const boundNs = getStartUpperBound(block, time);
      const isCandidate =
        index >= window.first &&
        index <= window.last &&
        boundNs !== null &&
        (nameId === null ||
          block.hasMoreNames ||
          block.names.includes(nameId) ||
          hasRecords?.({ window, index }) === true) &&
        block.series.some((series) => isSeriesSelected[series] === true);
      if (isCandidate) candidates.push({ window, index, boundNs });
      yield;
    }
  };
  const addBlocks = async (window: RollupWindow): Promise<void> => {
    const summary = await window.summary();
    if (summary !== null) await view.executor.run(findBlocks(window.unpurged ?? window, summary));
  };
  // The stored summary of a window that was not rebuilt also lists blocks that have only deleted spans.
  for (const { unpurged } of await visitListedWindows(view, time, addBlocks)) await addBlocks(unpurged as RollupWindow);
  return candidates;
}

/**
 * Calls `visit` for each window of a time range, newest first. Reading a window that still has deleted traces rebuilds
 * it, so such windows are skipped once that has taken long. Resolves with the skipped windows.
 */
export async function visitListedWindows(
  view: ReadView,
  time: TimeRangeNs,
  visit: (window: RollupWindow) => Promise<void>,
): Promise<RollupWindow[]> {
  const rebuildDeadlineMs = view.clock.monotonicMs() + limits.sampleMs;
  const skippedWindows: RollupWindow[] = [];
  for (const window of await view.rollupWindows(time))
    if (window.unpurged !== undefined && view.clock.monotonicMs() >= rebuildDeadlineMs) skippedWindows.push(window);
    else await visit(window);
  return skippedWindows;
}
