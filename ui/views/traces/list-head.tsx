/** What stands right above the list: its order, and how new it is. */
import { replaceParameters, currentLocation } from '../../router.ts';
import { formatTime } from '../../format.ts';
import { triggerAction } from '../../shortcuts.ts';
import { settings } from '../../settings.ts';
import { lazy } from '../../shared/lazy.tsx';
import type { Order, Search, Wanted } from './search.ts';

export const orders: Readonly<Record<Order, string>> = {
  newest: 'newest first',
  oldest: 'oldest first',
  longest: 'longest first',
};

export function orderNow(): Order {
  const { order = '' } = currentLocation.value.parameters;
  return Object.hasOwn(orders, order) ? (order as Order) : 'newest';
}

/** They are not needed to see the list. */
const ListTools = lazy(async () => (await import('./list-tools.tsx')).ListTools);

export interface ListHeadProps {
  readonly wanted: Wanted;
  readonly now: Search | null;
  readonly order: Order;
  readonly refresh: () => void;
}

export function ListHead({ wanted, now, order, refresh }: ListHeadProps) {
  return (
    <div class="list-head">
      <div role="group" aria-label="How the traces are listed">
        {Object.entries(orders).map(([id, words]) => (
          <button
            key={id}
            aria-pressed={id === order}
            onClick={() => replaceParameters({ order: id === 'newest' ? null : id })}
          >
            {words}
          </button>
        ))}
        <button aria-pressed={wanted.isSpans} onClick={() => triggerAction('singleSpans')}>
          single spans <kbd aria-hidden="true">s</kbd>
        </button>
        <button onClick={() => triggerAction('groupBy')}>
          group by <kbd aria-hidden="true">g</kbd>
        </button>
        <ListTools wanted={wanted} />
      </div>
      <span class="quiet">
        <span class="asked">
          {now === null || now.traces.length === 0
            ? ''
            : `searched at ${formatTime(now.askedMs, settings.value.zone, { fraction: false })}`}
        </span>{' '}
        <button onClick={refresh}>
          refresh <kbd aria-hidden="true">r</kbd>
        </button>
      </span>
    </div>
  );
}
