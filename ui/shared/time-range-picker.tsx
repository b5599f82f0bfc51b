/** A form for selecting an arbitrary time range, prefilled with the range currently displayed. */
import { formatTime, toMs, toNs } from '../format.ts';
import { settings, type Settings } from '../settings.ts';
import { showToast } from '../shell/clipboard.ts';
import { closeMenu, Menu } from './menu.tsx';

export interface DisplayedRange {
  /** Nanoseconds since the epoch, or null. */
  readonly from: string | null;
  /** Nanoseconds since the epoch, or null for now. */
  readonly to: string | null;
  /** Determines the start if `from` is null. */
  readonly lengthMs: number;
}

export interface TimeRangePickerProps {
  readonly displayed: DisplayedRange;
  readonly onSelect: (range: { readonly from: string; readonly to: string }) => void;
}

const parseNsToMs = (ns: string | null, fallbackMs: number): number =>
  ns !== null && /^\d+$/.test(ns) ? toMs(ns) : fallbackMs;

/** Formats the range for `datetime-local` inputs: `2026-12-21T13:52:07`. The end is rounded up to a whole second. */
export function formatInputValues(
  { from, to, lengthMs }: DisplayedRange,
  zone: Settings['zone'],
  nowMs: number,
): [string, string] {
  const format = (ms: number): string => formatTime(ms, zone, { date: true, fraction: false }).replace(' ', 'T');
  const endMs = parseNsToMs(to, nowMs);
  return [format(parseNsToMs(from, endMs - lengthMs)), format(endMs + 999)];
}

export function TimeRangePicker({ displayed, onSelect }: TimeRangePickerProps) {
  const { zone } = settings.value;
  const [start, end] = formatInputValues(displayed, zone, Date.now());
  const submit = (event: Event): void => {
    event.preventDefault();
    const form = event.currentTarget as HTMLFormElement;
    const [fromMs = NaN, endMs = NaN] = Array.from(form.querySelectorAll('input'), ({ value }) =>
      Date.parse(zone === 'utc' ? `${value}Z` : value),
    );
    if (!(fromMs < endMs)) {
      showToast('Choose a time that begins before it ends.');
      return;
    }
    closeMenu(form);
    form.reset();
    onSelect({ from: toNs(fromMs), to: toNs(endMs) });
  };
  return (
    <Menu label="other time">
      <form onSubmit={submit}>
        <label>
          from <input type="datetime-local" step="1" required defaultValue={start} />
        </label>{' '}
        <label>
          to <input type="datetime-local" step="1" required defaultValue={end} />
        </label>{' '}
        <button>show</button>
      </form>
    </Menu>
  );
}
