/** The last row of a list that shows a hundred things at a time. */
import { formatCount } from '../../format.ts';
import { partsMost } from './unfolded.ts';

interface MoreProps {
  readonly shown: number;
  readonly all: number;
  readonly show: (count: number) => void;
}

export function More({ shown, all, show }: MoreProps) {
  if (all <= shown) return null;
  return (
    <li>
      <button class="bare" onClick={() => show(shown + partsMost)}>
        {formatCount(Math.min(partsMost, all - shown))} more of {formatCount(all)}
      </button>
    </li>
  );
}
