/**
 * Keeps the page's time zone in the URL, so that a link shows the same days and times in any browser. Views read it from
 * `settings`, and the router carries it from page to page.
 */
import { effect } from '@preact/signals';
import { findTimeZoneProblem, getLocalTimeZone } from '../src/common/time-zone.ts';
import type { TimeZone } from './format.ts';
import { replaceParameters, urlTimeZone } from './router.ts';
import { preferredTimeZone, settings, updateSettings } from './settings.ts';
import { showToast } from './shell/clipboard.ts';

/** Gives the user's zone to every URL that lacks a valid one. */
export function startTimeZoneTracking(): void {
  effect(() => {
    const requested = urlTimeZone.value;
    const problem = requested === null ? null : findTimeZoneProblem(requested);
    const zone = problem === null ? settings.value.zone : preferredTimeZone.value;
    if (problem !== null) showToast(`"${requested}" ${problem}. Times are in ${zone}.`);
    replaceParameters({ timeZone: zone });
  });
}

/** Applies a zone to this page, and to future links that name none. */
export function chooseTimeZone(zone: TimeZone): void {
  updateSettings({ zone: zone === getLocalTimeZone() ? 'local' : zone });
  replaceParameters({ timeZone: zone });
}

export const toggleUtc = (): void => chooseTimeZone(settings.peek().zone === 'UTC' ? getLocalTimeZone() : 'UTC');
