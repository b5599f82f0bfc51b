/** A form for any time: a day last week, or the hour before a payment failed. It begins with the time that is shown. */
import { formatTime, toMs, toNs } from '../format.ts';
import { settings, type Settings } from '../settings.ts';
import { tell } from '../shell/copy.ts';
import { closeMenu, Menu } from './menu.tsx';

export interface ShownTime {
  /** ns, or null. */
  readonly from: string | null;
  /** ns; null: now. */
  readonly to: string | null;
  /** If `from` does not say when it begins. */
  readonly lengthMs: number;
}

export interface OtherTimeProps {
  readonly shown: ShownTime;
  readonly onChoose: (range: { readonly from: string; readonly to: string }) => void;
}

const nsOr = (ns: string | null, otherMs: number): number => (ns !== null && /^\d+$/.test(ns) ? toMs(ns) : otherMs);

/** As the browser writes times into such fields: `2026-12-21T13:52:07`. The end is not before what is shown. */
export function fieldTexts({ from, to, lengthMs }: ShownTime, zone: Settings['zone'], nowMs: number): [string, string] {
  const text = (ms: number): string => formatTime(ms, zone, { date: true, fraction: false }).replace(' ', 'T');
  const endMs = nsOr(to, nowMs);
  return [text(nsOr(from, endMs - lengthMs)), text(endMs + 999)];
}

export function OtherTime({ shown, onChoose }: OtherTimeProps) {
  const { zone } = settings.value;
  const [begin, end] = fieldTexts(shown, zone, Date.now());
  const submit = (event: Event): void => {
    event.preventDefault();
    const form = event.currentTarget as HTMLFormElement;
    const [first = NaN, last = NaN] = Array.from(form.querySelectorAll('input'), ({ value }) =>
      Date.parse(zone === 'utc' ? `${value}Z` : value),
    );
    if (!(first < last)) {
      tell('Choose a time that begins before it ends.');
      return;
    }
    closeMenu(form);
    form.reset();
    onChoose({ from: toNs(first), to: toNs(last) });
  };
  return (
    <Menu word="other time">
      <form onSubmit={submit}>
        <label>
          from <input type="datetime-local" step="1" required defaultValue={begin} />
        </label>{' '}
        <label>
          to <input type="datetime-local" step="1" required defaultValue={end} />
        </label>{' '}
        <button>show</button>
      </form>
    </Menu>
  );
}
