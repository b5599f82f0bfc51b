/** The choice of the time that a view is about. */
import './period-buttons.css';
import { replaceParameters, currentLocation } from '../router.ts';
import { OtherTime } from './other-time.tsx';
import { lengths, periodOf, usual } from './period.ts';

export function PeriodButtons() {
  const { last, lengthMs } = periodOf(currentLocation.value);
  const { from = null, to = null } = currentLocation.value.parameters;
  return (
    <div class="choices" role="group" aria-label="How far back">
      {Object.entries(lengths).map(([length, { words }]) => (
        <button
          key={length}
          aria-pressed={last === length}
          onClick={() => replaceParameters({ last: length === usual ? null : length, from: null, to: null })}
        >
          {words === 'hour' || words === 'day' ? `1 ${words}` : words}
        </button>
      ))}
      <OtherTime shown={{ from, to, lengthMs }} onChoose={(range) => replaceParameters({ last: null, ...range })} />
    </div>
  );
}
