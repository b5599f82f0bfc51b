/** Selects a calendar range, or an arbitrary one in a form that is prefilled with the range currently displayed. */
import { useState } from 'preact/hooks';
import { type RangeName, rangeNames, resolveNamedRange } from '../../src/common/calendar.ts';
import { fromWallMs } from '../../src/common/time-zone.ts';
import {
  capitalize,
  formatClock,
  formatInterval,
  formatTime,
  parseTimestampNs,
  type TimeZone,
  toMs,
  toNs,
} from '../format.ts';
import { settings } from '../settings.ts';
import { carryNamedRange } from '../shell/carried-period.ts';
import { showToast } from '../shell/clipboard.ts';
import { closeMenu, Menu, MenuItem } from './menu.tsx';
import { formatRange, periodPresets } from './period.ts';
import { TimeZoneField } from './time-zone-field.tsx';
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
  zone: TimeZone,
  nowMs: number,
): [string, string] {
  const format = (ms: number): string => formatTime(ms, zone, { date: true, fraction: false }).replace(' ', 'T');
  const endMs = parseNsToMs(to, nowMs);
  return [format(parseNsToMs(from, endMs - durationMs)), format(endMs + 999)];
}

const formatRangeName = (name: RangeName): string => capitalize(name.replace('-', ' '));

/** Returns the picker's label: `Yesterday`, `08:00 to 09:00 (UTC)`, `Last 3 h`, or `Custom` beside a selected preset. */
export function describeRange({ from, to, durationMs, name }: DisplayedRange, zone: TimeZone, nowMs: number): string {
  if (name !== undefined) return formatRangeName(name);
  if (from === null && to === null)
    return Object.values(periodPresets).some(({ ms }) => ms === durationMs)
      ? 'Custom'
      : `Last ${formatInterval(durationMs)}`;
  const fromNs = parseTimestampNs(from ?? '');
  const endNs = parseTimestampNs(to ?? '');
  if (fromNs === null || endNs === null) {
    const start = fromNs === null ? from : formatClock(toMs(fromNs), zone, nowMs);
    const end = endNs === null ? to : formatClock(toMs(endNs), zone, nowMs);
    if (start === null) return `Until ${end}`;
    return end === null ? `Since ${start}` : `${start} to ${end}`;
  }
  const matchingName = rangeNames.find((candidate) => {
    const range = resolveNamedRange(candidate, zone, nowMs);
    return range.fromMs === toMs(fromNs) && range.toMs === toMs(endNs);
  });
  if (matchingName !== undefined) return formatRangeName(matchingName);
  // Display an end just before a minute boundary as that minute.
  return formatRange(toMs(fromNs), toMs(endNs) + 1, zone, nowMs).replace(/^from /, '');
}

export function TimeRangePicker({ displayed, onSelect }: TimeRangePickerProps) {
  const { zone } = settings.value;
  // An entry survives closing the menu, but not the selection of another range.
  const [hasForm, setHasForm] = useState(false);
  const formKey = displayed.name ?? `${displayed.from} ${displayed.to} ${displayed.durationMs}`;
  const selectNamed = (name: RangeName): void => {
    setHasForm(false);
    carryNamedRange(name);
    const { fromMs, toMs: endMs } = resolveNamedRange(name, zone, getServerTimeMs());
    onSelect({ from: toNs(fromMs), to: toNs(endMs) }, name);
  };
  return (
    <Menu label={describeRange(displayed, zone, getServerTimeMs())} onOpen={() => setHasForm(true)}>
      <div class="menu-pairs">
        {rangeNames.map((name) => (
          <MenuItem key={name} onSelect={() => selectNamed(name)}>
            {formatRangeName(name)}
          </MenuItem>
        ))}
      </div>
      <hr />
      {hasForm ? <RangeForm key={formKey} displayed={displayed} onSelect={onSelect} /> : null}
    </Menu>
  );
}

function RangeForm({ displayed, onSelect }: TimeRangePickerProps) {
  const { zone } = settings.value;
  const [startInputValue, endInputValue] = formatInputValues(displayed, zone, getServerTimeMs());
  const submit = (event: Event): void => {
    event.preventDefault();
    const form = event.currentTarget as HTMLFormElement;
    const [fromWall = NaN, endWall = NaN] = Array.from(form.querySelectorAll('input'), ({ value }) =>
      Date.parse(`${value}Z`),
    );
    const range = fromWall < endWall ? { from: fromWallMs(zone, fromWall), to: fromWallMs(zone, endWall) } : null;
    if (range === null || range.from >= range.to) {
      showToast('The start time must be before the end time.');
      return;
    }
    closeMenu(form);
    onSelect({ from: toNs(range.from), to: toNs(range.to) });
  };
  return (
    <form onSubmit={submit}>
      <TimeZoneField />
      <label>
        From <input type="datetime-local" step="1" required defaultValue={startInputValue} />
      </label>{' '}
      <label>
        To <input type="datetime-local" step="1" required defaultValue={endInputValue} />
      </label>{' '}
      <button class="primary">Apply</button>
    </form>
  );
}
