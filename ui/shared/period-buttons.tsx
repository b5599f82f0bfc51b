/** Buttons that select the time period of a view. */
import './period-buttons.css';
import { replaceParameters, currentLocation } from '../router.ts';
import { TimeRangePicker } from './time-range-picker.tsx';
import { periodPresets, getPeriod, defaultPreset } from './period.ts';

export function PeriodButtons() {
  const { last, lengthMs } = getPeriod(currentLocation.value);
  const { from = null, to = null } = currentLocation.value.parameters;
  return (
    <div class="choices" role="group" aria-label="How far back">
      {Object.entries(periodPresets).map(([length, { words }]) => (
        <button
          key={length}
          aria-pressed={last === length}
          onClick={() => replaceParameters({ last: length === defaultPreset ? null : length, from: null, to: null })}
        >
          {words === 'hour' || words === 'day' ? `1 ${words}` : words}
        </button>
      ))}
      <TimeRangePicker
        displayed={{ from, to, lengthMs }}
        onSelect={(range) => replaceParameters({ last: null, ...range })}
      />
    </div>
  );
}
