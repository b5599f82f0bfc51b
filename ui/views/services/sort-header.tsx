/** A column heading that sorts its table when clicked. */

interface SortHeaderProps<Order extends string> {
  /** The order that this column selects, which is also the class of its cells. `name` ascends, and all others descend. */
  readonly column: Order;
  readonly label: string;
  readonly order: Order;
  readonly onSort: (order: Order) => void;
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
