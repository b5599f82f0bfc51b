/** Selects the time period of a view: a preset or a custom range. */
import { truncateMiddle } from '../format.ts';
import { replaceParameters, currentLocation } from '../router.ts';
import { SegmentedControl } from './segmented-control.tsx';
import { TimeRangePicker } from './time-range-picker.tsx';
import { periodOptions, getPeriod, defaultPreset, findInvalidPeriod } from './period.ts';

export function PeriodButtons() {
  const { last, name, durationMs, getParameters } = getPeriod(currentLocation.value);
  const { from = null, to = null } = last === null ? getParameters() : {};
  const invalidPeriod = findInvalidPeriod(currentLocation.value);
  const cleared = { last: null, range: null, from: null, to: null };
  return (
    <div class="toolbar">
      {invalidPeriod === null ? null : (
        <span class="warn" role="status">
          Invalid time range: {truncateMiddle(invalidPeriod, 40)}
        </span>
      )}
      <SegmentedControl
        label="Time range"
        options={periodOptions}
        value={last}
        onChange={(preset) => replaceParameters({ ...cleared, last: preset === defaultPreset ? null : preset })}
      />
      <TimeRangePicker
        displayed={{ from, to, durationMs, name }}
        onSelect={(bounds, range) => replaceParameters({ ...cleared, ...(range === undefined ? bounds : { range }) })}
      />
    </div>
  );
}
