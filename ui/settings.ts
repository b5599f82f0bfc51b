/** User preferences, kept in local storage. All other state is in the URL. */
import { effect, signal } from '@preact/signals';

export interface UserSettings {
  readonly theme: 'system' | 'light' | 'dark';
  readonly zone: 'local' | 'utc';
  /** Whether single-character shortcuts are enabled (WCAG 2.1.4). */
  readonly singleKeys: boolean;
  /** Width of the waterfall's name column, in px. */
  readonly namesWidth: number;
  /** Width of the span details panel in px, or null to scale it with the window. */
  readonly detailsWidth: number | null;
  /** URL template for logs, such as `https://logs/?trace={traceId}`. See src/common/log-link.ts. */
  readonly logs: string;
  /** Comma-separated attributes to show as columns in the trace list. */
  readonly columns: string;
}

const storageKey = 'quorate';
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

/** Returns null if nothing is stored, or if storage is unavailable. */
function loadSettings(): object | null {
  try {
    const storedSettings: unknown = JSON.parse(localStorage.getItem(storageKey) ?? 'null');
    return typeof storedSettings === 'object' ? storedSettings : null;
  } catch {
    return null;
  }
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
