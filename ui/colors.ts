/**
 * Colors for canvases and services. Hue identifies services, and red is reserved for errors. A service has the same
 * color in every view.
 */
import { computed, signal } from '@preact/signals';
import { settings } from './settings.ts';

/**
 * 24 colors for the light theme, and the same hues for the dark theme. They are as distinct as possible, have a 3:1
 * contrast ratio against the background, and avoid the red used for errors.
 */
const servicePalettes = {
  light:
    '#452 #17c #b72 #089 #439 #081 #725 #740 #857 #76b #275 #056 #060 #979 #739 #196 #880 #660 #927 #15b #547 #864 #b49 #68b',
  dark: '#896 #7bf #fc8 #6de #87e #6d7 #c6a #b85 #d9b #caf #6ca #59a #5b6 #ebd #b8e #7eb #cd7 #ab6 #e7c #69f #98b #da8 #f9e #bcf',
} as const;
const paletteSize = 24;

/** Palette index of each service on this page, and on earlier page loads (color-storage.ts). */
export const assignedColors = new Map<string, number>();
export const storedColors = new Map<string, number>();

const isSystemDark = signal(false);

/** Canvases that read this signal are redrawn when the theme changes. */
const isDark = computed(() =>
  settings.value.theme === 'system' ? isSystemDark.value : settings.value.theme === 'dark',
);

export function watchTheme(): void {
  const darkModeQuery = matchMedia('(prefers-color-scheme: dark)');
  const updateSystemTheme = (): void => {
    isSystemDark.value = darkModeQuery.matches;
  };
  updateSystemTheme();
  darkModeQuery.addEventListener('change', updateSystemTheme);
}

/** Starts at the stored index or a hash of the name, and probes linearly for an unused color. */
function assignColorIndex(service: string): number {
  let index = assignedColors.get(service);
  if (index !== undefined) return index;
  index = storedColors.get(service) ?? 0;
  if (!storedColors.has(service))
    for (const character of service) index = (31 * index + character.charCodeAt(0)) % 99_991;
  const usedIndexes = new Set(assignedColors.values());
  for (let probeCount = 0; probeCount < paletteSize && usedIndexes.has(index % paletteSize); probeCount += 1)
    index += 1;
  assignedColors.set(service, index % paletteSize);
  return index % paletteSize;
}

/**
 * Returns the service's color. `excludedColors` are avoided if possible, for example because adjacent services use
 * them.
 */
export function getServiceColor(service: string, excludedColors: readonly string[] = []): string {
  const colors = servicePalettes[isDark.value ? 'dark' : 'light'].split(' ');
  const preferredIndex = assignColorIndex(service);
  const candidates = [...colors.slice(preferredIndex), ...colors.slice(0, preferredIndex)];
  return candidates.find((color) => !excludedColors.includes(color)) ?? (candidates[0] as string);
}

/** The variables from base.css that canvases use. */
const cssVariables = [
  'text',
  'quiet',
  'faint',
  'line',
  'ground',
  'raised',
  'error',
  'accent',
  'chosen',
  'bar',
] as const;
export type Palette = Readonly<Record<(typeof cssVariables)[number], string>>;

/** The CSS variables, resolved to concrete colors that a canvas accepts. */
export const palette = computed((): Palette => {
  const probe = document.createElement('i');
  probe.style.colorScheme = isDark.value ? 'dark' : 'light';
  document.body.append(probe);
  const entries = cssVariables.map((name) => {
    probe.style.color = `var(--${name})`;
    return [name, getComputedStyle(probe).color];
  });
  probe.remove();
  return Object.fromEntries(entries) as Palette;
});
