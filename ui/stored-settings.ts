/** The user's preferences as local storage holds them. The manual reads them too, so this file imports nothing. */

export interface UserSettings {
  readonly theme: 'system' | 'light' | 'dark';
  /** The name of a time zone, or `local` to follow the browser's. */
  readonly zone: string;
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

export const storageKey = 'quorate';

/** Returns null if nothing is stored, or if storage is unavailable. */
export function loadSettings(): Partial<UserSettings> | null {
  try {
    const storedSettings: unknown = JSON.parse(localStorage.getItem(storageKey) ?? 'null');
    return typeof storedSettings === 'object' ? storedSettings : null;
  } catch {
    return null;
  }
}
