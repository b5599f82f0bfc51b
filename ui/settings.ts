/** User preferences, kept in local storage. All other state is in the URL. */
import { effect, signal } from '@preact/signals';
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

export const settings = signal<UserSettings>(defaultSettings);

export function updateSettings(changes: Partial<UserSettings>): void {
  // Another tab may have changed the stored settings.
  settings.value = { ...settings.peek(), ...loadSettings(), ...changes };
}

/**
 * Loads the settings and saves them on every change. If storage is unavailable, changes last only until the page is
 * reloaded.
 */
export function persistSettings(): void {
  settings.value = { ...defaultSettings, ...loadSettings() };
  effect(() => {
    document.documentElement.dataset['theme'] = settings.value.theme;
    try {
      localStorage.setItem(storageKey, JSON.stringify(settings.value));
    } catch {
      // Storage is unavailable.
    }
  });
}
