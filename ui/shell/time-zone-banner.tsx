/** Names the time zone of a link if it is not the user's own, because most times are shown without their zone. */
import { replaceParameters } from '../router.ts';
import { preferredTimeZone, settings } from '../settings.ts';

export function TimeZoneBanner() {
  const { zone } = settings.value;
  const preferred = preferredTimeZone.value;
  if (zone === preferred) return null;
  return (
    <p class="banner" role="status">
      This link shows times in {zone}.{' '}
      <button onClick={() => replaceParameters({ timeZone: preferred })}>Use {preferred}</button>
    </p>
  );
}
