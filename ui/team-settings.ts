/** The saved searches and the log URL template from the node's `--team-settings` file. They are never stored. */
import { computed, signal } from '@preact/signals';
import type { TeamSettings } from '../src/common/api-types.ts';
import { minuteMs } from '../src/common/units.ts';
import { getJson } from './api.ts';
import { settings } from './settings.ts';

/** Null until loaded. */
export const teamSettings = signal<TeamSettings | null>(null);

export const teamSearches = computed(
  () => teamSettings.value?.searches.map(({ name, query }) => ({ name, q: query })) ?? [],
);

/** The user's own template overrides the team's. Empty if there is neither. */
export const logUrlTemplate = computed(() => settings.value.logs || (teamSettings.value?.logUrlTemplate ?? ''));

async function refreshTeamSettings(): Promise<void> {
  // The UI works without these settings.
  const response = await getJson<TeamSettings>('/api/v1/team-settings').catch(() => null);
  if (response !== null) teamSettings.value = response;
}

export function startTeamSettingsPolling(): void {
  void refreshTeamSettings();
  setInterval(() => document.hidden || void refreshTeamSettings(), minuteMs);
}
