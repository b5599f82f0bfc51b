/** The time zone of a page: that of its URL, or else the user's. */
import { afterEach, expect, test } from 'vitest';
import { currentLocation, formatUrl, parseLocation, withPageContext } from '../../ui/router.ts';
import { defaultSettings, preferredTimeZone, settings, updateSettings } from '../../ui/settings.ts';

afterEach(() => {
  updateSettings(defaultSettings);
  currentLocation.value = parseLocation('/ui/');
});

test.each([
  ['?timeZone=Europe/Berlin', 'Asia/Tokyo', 'Europe/Berlin'],
  ['?timeZone=%2B05:30', 'Asia/Tokyo', '+05:30'],
  ['?timeZone=Mars/Olympus', 'Asia/Tokyo', 'Asia/Tokyo'],
  ['', 'utc', 'UTC'],
])('the page at "%s" of a user in %s shows %s, and leaves the preference unchanged', (query, preferred, zone) => {
  updateSettings({ zone: preferred });
  currentLocation.value = parseLocation(`/ui/map${query}`);
  expect(settings.value.zone).toBe(zone);
  expect(preferredTimeZone.value.toLowerCase()).toBe(preferred.toLowerCase());
});

test.each([
  ['/ui/tail?q=error', '/ui/tail?q=error&tenant=a&timeZone=Europe/Berlin'],
  ['/ui/tail?timeZone=UTC', '/ui/tail?timeZone=UTC&tenant=a'],
])('a link to %s becomes %s', (link, expected) => {
  currentLocation.value = parseLocation('/ui/map?timeZone=Europe/Berlin&tenant=a');
  expect(formatUrl(withPageContext(parseLocation(link)))).toBe(expected);
});
