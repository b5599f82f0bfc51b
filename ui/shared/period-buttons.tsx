/** Selects the time period of a view: a preset or a custom range. */
import { replaceParameters, currentLocation } from '../router.ts';
import { SegmentedControl } from './segmented-control.tsx';
import { TimeRangePicker } from './time-range-picker.tsx';
import { periodOptions, getPeriod, defaultPreset } from './period.ts';

export function PeriodButtons() {
  const { last: selectedPreset, durationMs } = getPeriod(currentLocation.value);
  const { from = null, to = null } = currentLocation.value.parameters;
  return (
    <div class="toolbar">
      <SegmentedControl
        label="Time range"
        options={periodOptions}
        value={selectedPreset}
        onChange={(preset) =>
          replaceParameters({ last: preset === defaultPreset ? null : preset, from: null, to: null })
        }
      />
      <TimeRangePicker
        displayed={{ from, to, durationMs }}
        onSelect={(range) => replaceParameters({ last: null, ...range })}
      />
    </div>
  );
}
