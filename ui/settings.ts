/** User preferences, kept in local storage. All other state is in the URL. */
import { computed, effect, signal } from '@preact/signals';
import { getLocalTimeZone, isTimeZone } from '../src/common/time-zone.ts';
import type { TimeZone } from './format.ts';
import { urlTimeZone } from './router.ts';
import { loadSettings, storageKey, type UserSettings } from './stored-settings.ts';

export const defaultSettings: UserSettings = {
  theme: 'system',
  zone: 'local',
  singleKeys: true,
  namesWidth: 420,
  detailsWidth: null,
  logs: '',
  columns: '',
};

const preferences = signal<UserSettings>(defaultSettings);

/** Returns null unless `name` is a valid zone. */
function parseTimeZone(name: string | null): TimeZone | null {
  if (name === null || !isTimeZone(name)) return null;
  return name === 'utc' ? 'UTC' : name;
}

const storedTimeZone = computed(() => preferences.value.zone);

/** The zone of a link that names none. */
export const preferredTimeZone = computed(() => parseTimeZone(storedTimeZone.value) ?? getLocalTimeZone());

/** The settings of this page. `zone` is always the name of a zone, and that of the URL overrides the user's. */
export const settings = computed<UserSettings>(() => ({
  ...preferences.value,
  zone: parseTimeZone(urlTimeZone.value) ?? preferredTimeZone.value,
}));

export function updateSettings(changes: Partial<UserSettings>): void {
  // Another tab may have changed the stored settings.
  preferences.value = { ...preferences.peek(), ...loadSettings(), ...changes };
}

/**
 * Loads the settings and saves them on every change. If storage is unavailable, changes last only until the page is
 * reloaded.
 */
export function persistSettings(): void {
  preferences.value = { ...defaultSettings, ...loadSettings() };
  effect(() => {
    document.documentElement.dataset['theme'] = preferences.value.theme;
    try {
      localStorage.setItem(storageKey, JSON.stringify(preferences.value));
    } catch {
      // Storage is unavailable.
    }
  });
}
