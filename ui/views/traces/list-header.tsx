/** The toolbar above the list: sort order, list options, and the time of the search. */
import { replaceParameters, currentLocation } from '../../router.ts';
import { formatTime } from '../../format.ts';
import { triggerAction } from '../../shortcuts.ts';
import { settings } from '../../settings.ts';
import { lazy } from '../../shared/lazy.tsx';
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

/** Loaded lazily, because the list renders without it. */
const ListTools = lazy(async () => (await import('./list-tools.tsx')).ListTools);

export interface ListHeaderProps {
  readonly criteria: SearchCriteria;
  readonly search: SearchState | null;
  readonly order: TraceOrder;
  readonly refresh: () => void;
}

export function ListHeader({ criteria, search, order, refresh }: ListHeaderProps) {
  return (
    <div class="list-head">
      <div role="group" aria-label="How the traces are listed">
        {Object.entries(orderLabels).map(([id, label]) => (
          <button
            key={id}
            aria-pressed={id === order}
            onClick={() => replaceParameters({ order: id === 'newest' ? null : id })}
          >
            {label}
          </button>
        ))}
        <button aria-pressed={criteria.isSpanList} onClick={() => triggerAction('singleSpans')}>
          single spans <kbd aria-hidden="true">s</kbd>
        </button>
        <button onClick={() => triggerAction('groupBy')}>
          group by <kbd aria-hidden="true">g</kbd>
        </button>
        <ListTools criteria={criteria} />
      </div>
      <span class="quiet">
        <span class="asked">
          {search === null || search.traces.length === 0
            ? ''
            : `searched at ${formatTime(search.requestedAtMs, settings.value.zone, { fraction: false })}`}
        </span>{' '}
        <button onClick={refresh}>
          refresh <kbd aria-hidden="true">r</kbd>
        </button>
      </span>
    </div>
  );
}
