/** Services must be distinguishable by color in both themes. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, test } from 'vitest';
import { assignColorIndexes, mergeColorIndexes } from '../../ui/color-assignment.ts';
import { getServiceColor, assignedColors } from '../../ui/colors.ts';
import { updateSettings } from '../../ui/settings.ts';
import { getServiceColors } from '../../ui/trace/scene.ts';
import type { Trace } from '../../ui/trace/trace.ts';

const serviceNames =
  'mobile-gateway web-gateway auth accounts ledger cards customers payments fraud limits fx-rates notifications statements documents loans search audit billing pricing risk'.split(
    ' ',
  );
const baseCss = readFileSync(join(import.meta.dirname, '../../ui/base.css'), 'utf8');

/** Converts a hex color to linear RGB, with components from 0 to 1. */
function toLinearRgb(color: string): readonly [number, number, number] {
  const digits = color.length === 4 ? color.replaceAll(/[\da-f]/g, '$&$&') : color;
  return [1, 3, 5].map((offset) => {
    const value = Number.parseInt(digits.slice(offset, offset + 2), 16) / 255;
    return value <= 0.04045 ? value / 12.92 : ((value + 0.055) / 1.055) ** 2.4;
  }) as [number, number, number];
}

/** Converts to OKLab, in which Euclidean distance approximates perceived difference. */
function toOklab(color: string): readonly number[] {
  const [r, g, b] = toLinearRgb(color);
  const l = Math.cbrt(0.4122214708 * r + 0.5363325363 * g + 0.0514459929 * b);
  const m = Math.cbrt(0.2119034982 * r + 0.6806995451 * g + 0.1073969566 * b);
  const s = Math.cbrt(0.0883024619 * r + 0.2817188376 * g + 0.6299787005 * b);
  return [
    0.2104542553 * l + 0.793617785 * m - 0.0040720468 * s,
    1.9779984951 * l - 2.428592205 * m + 0.4505937099 * s,
    0.0259040371 * l + 0.7827717662 * m - 0.808675766 * s,
  ];
}
const distance = (a: string, b: string): number =>
  Math.hypot(...toOklab(a).map((value, offset) => value - (toOklab(b)[offset] ?? 0)));

function contrast(a: string, b: string): number {
  const [dark = 0, light = 0] = [a, b]
    .map((color) => {
      const [red, green, blue] = toLinearRgb(color);
      return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
    })
    .toSorted((x, y) => x - y);
  return (light + 0.05) / (dark + 0.05);
}

/** Assigns colors as if these were the only active services, and returns them in the same order. */
function getColors(services: readonly string[]): string[] {
  assignedColors.value = assignColorIndexes(services);
  return services.map((name) => getServiceColor(name));
}

afterEach(() => updateSettings({ theme: 'system' }));

describe.each(['light', 'dark'] as const)('in the %s theme', (theme) => {
  const readCssVariable = (name: string): string =>
    new RegExp(`--${name}: light-dark\\((#\\w+), (#\\w+)\\)`).exec(baseCss)?.[theme === 'light' ? 1 : 2] ?? '';

  test('gives 20 services colors that are distinct from each other, from the error color and from the backgrounds', () => {
    updateSettings({ theme });
    const colors = getColors(serviceNames);
    for (const [index, color] of colors.entries()) {
      for (const other of colors.slice(index + 1)) expect(distance(color, other)).toBeGreaterThan(0.075);
      expect(distance(color, readCssVariable('error'))).toBeGreaterThan(0.1);
      // These CSS variables are the backgrounds of the page, of panels, and of the selected row.
      for (const background of ['ground', 'raised', 'chosen'])
        expect(contrast(color, readCssVariable(background))).toBeGreaterThan(3);
    }
  });

  test('gives 10 services saturated colors that are further apart', () => {
    updateSettings({ theme });
    const colors = getColors(serviceNames.slice(0, 10));
    for (const [index, color] of colors.entries()) {
      for (const other of colors.slice(index + 1)) expect(distance(color, other)).toBeGreaterThan(0.11);
      expect(Math.hypot(...toOklab(color).slice(1))).toBeGreaterThan(0.1);
    }
  });

  test.each(['text', 'quiet', 'accent', 'error', 'warn', 'good'])('keeps --%s readable on every surface', (name) => {
    for (const background of ['ground', 'raised', 'hover', 'chosen'])
      expect(contrast(readCssVariable(name), readCssVariable(background))).toBeGreaterThan(4.5);
  });
});

test.each([20, 200])('colors %i services identically, regardless of the order in which they appear', (count) => {
  const services = Array.from({ length: count }, (_, index) => serviceNames[index] ?? `service ${index}`);
  expect(getColors(services.toReversed())).toEqual(getColors(services).toReversed());
});

test('gives a service the same color in a trace as elsewhere, even when the palette is exhausted', () => {
  getColors(Array.from({ length: 200 }, (_, index) => `service ${index}`));
  const strings = Array.from({ length: 20 }, (_, index) => `service ${9 * index}`);
  const trace: Pick<Trace, 'strings' | 'service'> = { strings, service: Uint32Array.from(strings.keys()) };
  expect(getServiceColors(trace as Trace)).toEqual(strings.map(getServiceColor));
});

test('keeps the colors of older services on a page that shows other services', () => {
  const active = assignColorIndexes(serviceNames.slice(0, 2));
  const firstPage = mergeColorIndexes(active, new Map(), serviceNames.slice(10));
  const secondPage = mergeColorIndexes(active, firstPage, serviceNames);
  expect([...firstPage].slice(0, 2)).toEqual([...active]);
  expect([...secondPage].slice(0, firstPage.size)).toEqual([...firstPage]);
  expect(new Set(secondPage.values()).size).toBe(20);
});

test('gives active services the same colors in every browser, whatever it has stored', () => {
  const active = assignColorIndexes(serviceNames.slice(0, 10));
  const indexes = mergeColorIndexes(active, assignColorIndexes(serviceNames.slice(5)), serviceNames);
  expect([...indexes].slice(0, 10)).toEqual([...active]);
  expect(new Set(indexes.values()).size).toBe(20);
});
