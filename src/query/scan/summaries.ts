/** Reads names from the summaries of index windows, for listings. */
import type { SeriesLabels } from '../../store/blocks/series-labels.ts';
import type { WindowSummary } from '../../store/index/window-summary.ts';
import type { BlockAddress, ReadView, RollupWindow, ViewWindow } from '../read-view.ts';
import { getStartUpperBound, type TimeRangeNs } from '../time-range.ts';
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
 */
export function createAttributeNameReader({
  visibility,
}: ReadView): ((window: ViewWindow) => Promise<Pick<WindowSummary, 'names' | 'blocks' | 'isComplete'> | null>) | null {
  return visibility.isRestricted ? null : (window) => window.summary();
}

export interface ListingFilter {
  readonly time: TimeRangeNs;
  /** Null selects all services. */
  readonly service: string | null;
  /** Only blocks that may have this attribute are needed. */
  readonly key?: string;
}

/**
 * Samples the spans that pass the filter, as `sampleBlocks` does. A block whose summary lists no visible series is
 * eligible only if it has a series with unknown labels, and the client may read unlabeled spans.
 */
export async function sampleSpansForListing(
  view: ReadView,
  { time, service, key }: ListingFilter,
  visit: Parameters<typeof sampleBlocks>[3],
): Promise<Sample> {
  const { isRestricted } = view.visibility;
  const visibility = view.visibility.narrow(service === null ? null : [service]);
  const includesUnlabeled = !isRestricted || visibility.includesUnlabeled;
  // A block lists the attributes of all its services, so pruning by name would reveal that a hidden span has one.
  const requiredKey = isRestricted ? undefined : key;
  const candidates: BlockAddress[] = [];
  const findBlocks = function* (source: ViewWindow, summary: WindowSummary): Generator<void, void, void> {
    const nameId = requiredKey === undefined ? null : summary.names.indexOf(requiredKey);
    // Once a summary has reached its series limit, its unlabeled catch-all series can hold spans of any service.
    const includesCatchAll = includesUnlabeled || (summary.isFull && view.visibility.includesAllServices);
    const isSeriesSelected = summary.labels.map((labels) =>
      labels === null ? includesCatchAll : visibility.allowsLabels(labels),
    );
    for (const block of summary.blocks) {
      const isCandidate =
        block.index >= source.first &&
        getStartUpperBound(block, time) !== null &&
        (nameId === null || block.hasMoreNames || block.names.includes(nameId)) &&
        block.series.some((series) => isSeriesSelected[series] === true);
      if (isCandidate) candidates.push({ source, index: block.index });
      yield;
    }
  };
  for (const window of await view.rollupWindows(time)) {
    const summary = await window.summary();
    if (summary !== null) await view.executor.run(findBlocks(window, summary));
  }
  return sampleBlocks({ ...view, visibility }, candidates, time, visit);
}
