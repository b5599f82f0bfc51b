/** Selects the time period of a view: a preset or a custom range. */
import { replaceParameters, currentLocation } from '../router.ts';
import { SegmentedControl } from './segmented-control.tsx';
import { TimeRangePicker } from './time-range-picker.tsx';
import { periodOptions, getPeriod, defaultPreset } from './period.ts';

export function PeriodButtons() {
  const { last: selectedPreset, name, durationMs, getParameters } = getPeriod(currentLocation.value);
  const { from = null, to = null } = selectedPreset === null ? getParameters() : {};
  const cleared = { last: null, range: null, from: null, to: null };
  return (
    <div class="toolbar">
      <SegmentedControl
        label="Time range"
        options={periodOptions}
        value={selectedPreset}
        onChange={(preset) => replaceParameters({ ...cleared, last: preset === defaultPreset ? null : preset })}
      />
      <TimeRangePicker
        displayed={{ from, to, durationMs, name }}
        onSelect={(bounds, range) => replaceParameters({ ...cleared, ...(range === undefined ? bounds : { range }) })}
      />
    </div>
  );
}
