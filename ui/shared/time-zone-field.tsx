/** Selects any time zone that the browser knows. It has hundreds of options, so render it only on demand. */
import { getLocalTimeZone } from '../../src/common/time-zone.ts';
import { settings } from '../settings.ts';
import { chooseTimeZone } from '../time-zone.ts';

/** Chromium lists these zones only under their former names, such as `Asia/Calcutta`. */
const renamedZones = ['Asia/Ho_Chi_Minh', 'Asia/Kathmandu', 'Asia/Kolkata', 'Asia/Yangon', 'Europe/Kyiv'];

export function TimeZoneField() {
  const { zone } = settings.value;
  const known = [...Intl.supportedValuesOf('timeZone'), ...renamedZones].toSorted();
  // The zone of a link can be an alias or an offset, which the browser does not list.
  const zones = new Set([getLocalTimeZone(), 'UTC', ...known, zone]);
  return (
    <label>
      Time zone{' '}
      <select value={zone} onChange={({ currentTarget }) => chooseTimeZone(currentTarget.value)}>
        {Array.from(zones, (name) => (
          <option key={name}>{name}</option>
        ))}
      </select>
    </label>
  );
}
