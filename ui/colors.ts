/**
 * Colors for canvases and services. Hue identifies services, and red is reserved for errors. A service has the same
 * color in every view.
 */
import { computed, signal } from '@preact/signals';
import { settings } from './settings.ts';

/**
 * 20 colors for the light theme, and the same hues for the dark theme. The first 10 are the most distinct. All have a
 * 3:1 contrast ratio against the backgrounds, and avoid the red used for errors (test/ui/colors.test.ts).
 */
const servicePalettes = {
  light:
    '#2b6cee #dc6609 #129983 #9445e8 #3d9a1f #df3f9a #0791cf #3e36b5 #a58503 #9c1a86 #5f7089 #086b4a #095f9d #c44fdc #7d78e8 #6420a8 #b0688f #075f6e #1e3a7a #7a4f9e',
  dark: '#5a8ff6 #f5a142 #24c5af #b487f7 #6cc24a #f07cc0 #62cdf7 #7361df #e3d150 #c653b0 #8c9bb3 #2f9e6e #3a86b8 #e4a8f5 #afb3fa #9e51d5 #c98da5 #3b9fa8 #c3d8f2 #9a7fba',
} as const;
export const paletteSize = 20;

/** Palette indexes by the hash of a service's name. */
export type ColorIndexes = ReadonlyMap<number, number>;

/** Set by color-assignment.ts. */
export const assignedColors = signal<ColorIndexes>(new Map());

/** `onUnassigned` is called during rendering, for each service that lacks an assigned color. */
export const colorHooks: { onUnassigned?: (service: string) => void } = {};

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

export function hashServiceName(service: string): number {
  let hash = 0;
  for (const character of service) hash = (31 * hash + character.charCodeAt(0)) % 99_991;
  return hash;
}

const getPaletteColor = (index: number): string =>
  servicePalettes[isDark.value ? 'dark' : 'light'].split(' ')[index] as string;

export function getServiceColor(service: string): string {
  const hash = hashServiceName(service);
  const index = assignedColors.value.get(hash);
  if (index === undefined) colorHooks.onUnassigned?.(service);
  return getPaletteColor(index ?? hash % paletteSize);
}

/** Thin lines need more distinct hues than bars do, so this order has only one green, and the second blue comes late. */
const seriesColorIndexes = [0, 1, 2, 3, 5, 8, 10, 7, 9, 6];

/** Returns the color of a chart series that is not a service. */
export const getSeriesColor = (index: number): string =>
  getPaletteColor(seriesColorIndexes[index % seriesColorIndexes.length] as number);

/** The variables from base.css that canvases use. */
const cssVariables = [
  'text',
  'quiet',
  'faint',
  'line',
  'ground',
  'raised',
  'error',
  'warn',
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
