/** Buttons that select the time period of a view. */
import './period-buttons.css';
import { replaceParameters, currentLocation } from '../router.ts';
import { TimeRangePicker } from './time-range-picker.tsx';
import { periodPresets, getPeriod, defaultPreset } from './period.ts';

export function PeriodButtons() {
  const { last: selectedPreset, durationMs } = getPeriod(currentLocation.value);
  const { from = null, to = null } = currentLocation.value.parameters;
  return (
    <div class="choices" role="group" aria-label="How far back">
      {Object.entries(periodPresets).map(([preset, { label }]) => (
        <button
          key={preset}
          aria-pressed={selectedPreset === preset}
          onClick={() => replaceParameters({ last: preset === defaultPreset ? null : preset, from: null, to: null })}
        >
          {label === 'hour' || label === 'day' ? `1 ${label}` : label}
        </button>
      ))}
      <TimeRangePicker
        displayed={{ from, to, durationMs }}
        onSelect={(range) => replaceParameters({ last: null, ...range })}
      />
    </div>
  );
}
