/** The last row of a paginated list: a button that shows the next page. */
import { formatCount } from '../../format.ts';
import { itemsPerPage } from './auto-expand.ts';

interface ShowMoreProps {
  readonly visibleCount: number;
  readonly totalCount: number;
  readonly onChange: (count: number) => void;
}

export function ShowMore({ visibleCount, totalCount, onChange }: ShowMoreProps) {
  if (totalCount <= visibleCount) return null;
  return (
    <li>
      <button class="bare" onClick={() => onChange(visibleCount + itemsPerPage)}>
        Show {formatCount(Math.min(itemsPerPage, totalCount - visibleCount))} more of {formatCount(totalCount)}
      </button>
    </li>
  );
}
