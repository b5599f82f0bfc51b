/** Selects a calendar range, or an arbitrary one in a form that is prefilled with the range currently displayed. */
import { type RangeName, rangeNames, resolveNamedRange } from '../../src/common/calendar.ts';
import { capitalize, formatClock, formatTime, parseTimestampNs, toMs, toNs } from '../format.ts';
import { settings } from '../settings.ts';
import type { UserSettings } from '../stored-settings.ts';
import { showToast } from '../shell/clipboard.ts';
import { closeMenu, Menu, MenuItem } from './menu.tsx';
import { formatRange, getZoneName } from './period.ts';
import { getServerTimeMs } from '../server-clock.ts';

export interface DisplayedRange {
  /** The start in ns since the epoch, or null for a relative range. */
  readonly from: string | null;
  /** The end in ns since the epoch, or null if the range ends now. */
  readonly to: string | null;
  /** Determines the start if `from` is null. */
  readonly durationMs: number;
  /** The calendar range that the bounds come from. */
  readonly name?: RangeName | undefined;
}

export interface TimeRangePickerProps {
  readonly displayed: DisplayedRange;
  readonly onSelect: (range: { readonly from: string; readonly to: string }, name?: RangeName) => void;
}

const parseNsToMs = (ns: string | null, fallbackMs: number): number =>
  ns !== null && /^\d+$/.test(ns) ? toMs(ns) : fallbackMs;

/** Formats the range for `datetime-local` inputs: `2026-12-21T13:52:07`. The end is rounded up to a whole second. */
export function formatInputValues(
  { from, to, durationMs }: DisplayedRange,
  zone: UserSettings['zone'],
  nowMs: number,
): [string, string] {
  const format = (ms: number): string => formatTime(ms, zone, { date: true, fraction: false }).replace(' ', 'T');
  const endMs = parseNsToMs(to, nowMs);
  return [format(parseNsToMs(from, endMs - durationMs)), format(endMs + 999)];
}

const formatRangeName = (name: RangeName): string => capitalize(name.replace('-', ' '));

/** Returns the picker's label: `Yesterday`, `08:00 to 09:00 (UTC)`, or `Custom` if the range has no bounds. */
export function describeRange({ from, to, name }: DisplayedRange, zone: UserSettings['zone'], nowMs: number): string {
  if (name !== undefined) return formatRangeName(name);
  const fromNs = parseTimestampNs(from ?? '');
  const endNs = parseTimestampNs(to ?? '');
  if (fromNs === null || endNs === null) {
    const start = fromNs === null ? from : formatClock(toMs(fromNs), zone, nowMs);
    const end = endNs === null ? to : formatClock(toMs(endNs), zone, nowMs);
    if (start === null) return end === null ? 'Custom' : `Until ${end}`;
    return end === null ? `Since ${start}` : `${start} to ${end}`;
  }
  const matchingName = rangeNames.find((candidate) => {
    const range = resolveNamedRange(candidate, getZoneName(zone), nowMs);
    return range.fromMs === toMs(fromNs) && range.toMs === toMs(endNs);
  });
  if (matchingName !== undefined) return formatRangeName(matchingName);
  // Display an end just before a minute boundary as that minute.
  return formatRange(toMs(fromNs), toMs(endNs) + 1, zone, nowMs).replace(/^from /, '');
}

export function TimeRangePicker({ displayed, onSelect }: TimeRangePickerProps) {
  const { zone } = settings.value;
  const [startInputValue, endInputValue] = formatInputValues(displayed, zone, getServerTimeMs());
  const submit = (event: Event): void => {
    event.preventDefault();
    const form = event.currentTarget as HTMLFormElement;
    const [fromMs = NaN, endMs = NaN] = Array.from(form.querySelectorAll('input'), ({ value }) =>
      Date.parse(zone === 'utc' ? `${value}Z` : value),
    );
    if (!(fromMs < endMs)) {
      showToast('The start time must be before the end time.');
      return;
    }
    closeMenu(form);
    form.reset();
    onSelect({ from: toNs(fromMs), to: toNs(endMs) });
  };
  const selectNamed = (name: RangeName): void => {
    const { fromMs, toMs: endMs } = resolveNamedRange(name, getZoneName(), getServerTimeMs());
    onSelect({ from: toNs(fromMs), to: toNs(endMs) }, name);
  };
  return (
    <Menu label={describeRange(displayed, zone, getServerTimeMs())}>
      <div class="menu-pairs">
        {rangeNames.map((name) => (
          <MenuItem key={name} onSelect={() => selectNamed(name)}>
            {formatRangeName(name)}
          </MenuItem>
        ))}
      </div>
      <hr />
      <form onSubmit={submit}>
        <label>
          From <input type="datetime-local" step="1" required defaultValue={startInputValue} />
        </label>{' '}
        <label>
          To <input type="datetime-local" step="1" required defaultValue={endInputValue} />
        </label>{' '}
        <button class="primary">Apply</button>
      </form>
      <p class="quiet">Time zone: {getZoneName()}</p>
    </Menu>
  );
}
