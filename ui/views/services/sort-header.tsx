/** A column heading that sorts its table when clicked. The order is the `sort` parameter of the URL. */
import { currentLocation, replaceParameters } from '../../router.ts';

export interface SortProps<Order extends string> {
  readonly order: Order;
  readonly onSort: (order: Order) => void;
}

/** Returns the selected order, which is a key of `orders`, and a function that changes it. */
export function getSortProps<Order extends string>(
  orders: Readonly<Record<Order, unknown>>,
  defaultOrder: NoInfer<Order>,
): SortProps<Order> {
  const { sort = '' } = currentLocation.value.parameters;
  return {
    order: Object.hasOwn(orders, sort) ? (sort as Order) : defaultOrder,
    onSort: (order) => replaceParameters({ sort: order === defaultOrder ? null : order }),
  };
}

interface SortHeaderProps<Order extends string> extends SortProps<Order> {
  /** The order that this column selects, and the class of its cells. `name` ascends, and all others descend. */
  readonly column: Order;
  readonly label: string;
}

export function SortHeader<Order extends string>({ column, label, order, onSort }: SortHeaderProps<Order>) {
  const isName = column === 'name';
  return (
    <th
      class={isName ? column : `number ${column}`}
      aria-sort={column !== order ? 'none' : isName ? 'ascending' : 'descending'}
    >
      <button class="bare" onClick={() => onSort(column)}>
        {label}
      </button>
    </th>
  );
}
