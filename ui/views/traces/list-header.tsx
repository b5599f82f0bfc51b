/** The toolbar above the list: result type, sort order, and list options. */
import { replaceParameters, currentLocation } from '../../router.ts';
import { capitalize, formatClock, formatTime } from '../../format.ts';
import { settings } from '../../settings.ts';
import { lazy } from '../../shared/lazy.tsx';
import { Menu, MenuItem } from '../../shared/menu.tsx';
import { SegmentedControl } from '../../shared/segmented-control.tsx';
import type { TraceOrder, SearchState, SearchCriteria } from './search.ts';

export const orderLabels: Readonly<Record<TraceOrder, string>> = {
  newest: 'newest first',
  oldest: 'oldest first',
  longest: 'longest first',
};

export function getSelectedOrder(): TraceOrder {
  const { order = '' } = currentLocation.value.parameters;
  return Object.hasOwn(orderLabels, order) ? (order as TraceOrder) : 'newest';
}

const resultOptions = [
  { value: 'traces', label: 'Traces', title: 'List matching traces (s)' },
  { value: 'spans', label: 'Spans', title: 'List individual spans (s)' },
] as const;

/** Loaded lazily, because the list renders without it. */
const ListTools = lazy(async () => (await import('./list-tools.tsx')).ListTools);

export interface ListHeaderProps {
  readonly criteria: SearchCriteria;
  readonly search: SearchState | null;
  readonly refresh: () => void;
  /** The time at which a restored list ends, unless its time range ends earlier. */
  readonly pinnedAtMs: number | null;
}

export function ListHeader({ criteria, search, refresh, pinnedAtMs }: ListHeaderProps) {
  const updatedNote =
    search === null || search.traces.length === 0
      ? ''
      : `. Last updated at ${formatTime(search.requestedAtMs, settings.value.zone, { fraction: false })}`;
  return (
    <div class="toolbar list-toolbar">
      <SegmentedControl
        label="Result type"
        options={resultOptions}
        value={criteria.isSpanList === true ? 'spans' : 'traces'}
        onChange={(type) => replaceParameters({ as: type === 'spans' ? type : null })}
      />
      <div role="group" aria-label="Sort order">
        <Menu label={capitalize(criteria.order)}>
          {Object.entries(orderLabels).map(([order, label]) => (
            <MenuItem key={order} onSelect={() => replaceParameters({ order: order === 'newest' ? null : order })}>
              {capitalize(label)}
            </MenuItem>
          ))}
        </Menu>
      </div>
      <div class="toolbar">
        <ListTools criteria={criteria} />
        {pinnedAtMs === null ? null : <span class="quiet">As of {formatClock(pinnedAtMs, settings.value.zone)}</span>}
        <button class="icon" aria-label="Refresh" title={`Refresh (r)${updatedNote}`} onClick={refresh}>
          <svg width="14" height="14" fill="none" stroke="currentColor" stroke-width="1.4" aria-hidden="true">
            <path d="M12 8a5 5 0 1 1-1.2-4.3L12.3 5m.2-4v4.2H8.3" />
          </svg>
        </button>
      </div>
    </div>
  );
}
