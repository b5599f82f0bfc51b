/** Keyboard navigation in a list or table whose rows are links. */
import { useRef, useState } from 'preact/hooks';
import { navigate } from '../router.ts';
import { type ShortcutHandlers, useRowShortcuts } from '../shortcuts.ts';

/**
 * Binds the list shortcuts. Enter follows the link of the selected row. Attach `listRef` to the element whose
 * children are the rows, so that `select` can scroll a row into view.
 */
export function useRowNavigation<Row>(
  rows: readonly Row[],
  getLink: (row: Row) => string | null,
  extraHandlers: ShortcutHandlers = {},
) {
  const listRef = useRef<HTMLTableSectionElement & HTMLOListElement>(null);
  const [selectedRow, setSelectedRow] = useState(0);
  const select = (row: number): void => {
    const clampedRow = Math.max(0, Math.min(row, rows.length - 1));
    setSelectedRow(clampedRow);
    listRef.current?.children[clampedRow]?.scrollIntoView({ block: 'nearest' });
  };
  const open = (): void => {
    const row = rows[selectedRow];
    const link = row === undefined ? null : getLink(row);
    if (link !== null) navigate(link);
  };
  useRowShortcuts(selectedRow, select, { open, ...extraHandlers });
  return { listRef, selectedRow, select };
}
