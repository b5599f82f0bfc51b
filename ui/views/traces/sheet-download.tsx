/** The menu item that downloads spans as xlsx, with the choice of the columns whose strings become numbers. */
import { useState } from 'preact/hooks';
import { MenuItem } from '../../shared/menu.tsx';
import { downloadList } from './list-download.ts';
import type { SearchCriteria } from './search.ts';

interface SheetDownloadProps {
  readonly criteria: SearchCriteria;
  /** The columns of the list that are attributes. */
  readonly attributes: readonly string[];
}

export function SheetDownload({ criteria, attributes }: SheetDownloadProps) {
  const [isAmount, setIsAmount] = useState<ReadonlyMap<string, boolean>>(new Map());
  const amounts = attributes.filter((name) => isAmount.get(name) === true);
  return (
    <>
      <MenuItem onSelect={() => void downloadList(criteria, 'xlsx', amounts)}>
        Download matching spans for Excel
      </MenuItem>
      {attributes.map((name) => (
        <label
          key={name}
          class="menu-item quiet"
          title='Writes strings such as "19.90" as numbers, which Excel can sum'
        >
          with {name} as an amount
          <input
            type="checkbox"
            checked={amounts.includes(name)}
            onChange={({ currentTarget }) => setIsAmount(new Map(isAmount).set(name, currentTarget.checked))}
          />
        </label>
      ))}
    </>
  );
}
