/** Services are told apart by their colours, in both themes. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { storedColors, getServiceColor, assignedColors } from '../../ui/colors.ts';
import { updateSettings } from '../../ui/settings.ts';
import { assignServiceColors } from '../../ui/trace/scene.ts';
import type { Trace } from '../../ui/trace/trace.ts';

const bank =
  'mobile-gateway web-gateway auth accounts ledger cards customers payments fraud limits fx-rates notifications statements documents loans search';
const base = readFileSync(join(import.meta.dirname, '../../ui/base.css'), 'utf8');

/** Red, green and blue, linear from 0 to 1. */
function lightOf(colour: string): readonly [number, number, number] {
  const digits = colour.length === 4 ? colour.replaceAll(/[\da-f]/g, '$&$&') : colour;
  return [1, 3, 5].map((at) => {
    const value = Number.parseInt(digits.slice(at, at + 2), 16) / 255;
    return value <= 0.04045 ? value / 12.92 : ((value + 0.055) / 1.055) ** 2.4;
  }) as [number, number, number];
}

/** OKLab, in which equal distances look equal. */
function seen(colour: string): readonly number[] {
  const [r, g, b] = lightOf(colour);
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
  Math.hypot(...seen(a).map((value, at) => value - (seen(b)[at] ?? 0)));

function contrast(a: string, b: string): number {
  const [dark = 0, light = 0] = [a, b]
    .map((colour) => {
      const [red, green, blue] = lightOf(colour);
      return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
    })
    .toSorted((one, other) => one - other);
  return (light + 0.05) / (dark + 0.05);
}

beforeEach(() => {
  assignedColors.clear();
  storedColors.clear();
});
afterEach(() => updateSettings({ theme: 'system' }));

describe.each(['light', 'dark'] as const)('on a %s page', (theme) => {
  const variable = (name: string): string =>
    new RegExp(`--${name}: light-dark\\((#\\w+), (#\\w+)\\)`).exec(base)?.[theme === 'light' ? 1 : 2] ?? '';

  test('the 16 services of a bank have 16 colours that nobody takes for one another, for errors or for the ground', () => {
    updateSettings({ theme });
    const colours = bank.split(' ').map((name) => getServiceColor(name));
    for (const [index, colour] of colours.entries()) {
      for (const other of colours.slice(index + 1)) expect(distance(colour, other)).toBeGreaterThan(0.075);
      expect(distance(colour, variable('error'))).toBeGreaterThan(0.1);
      for (const ground of ['ground', 'raised', 'chosen'])
        expect(contrast(colour, variable(ground))).toBeGreaterThan(3);
    }
  });
});

test('a service keeps its colour, also when the page is opened again and others come first', () => {
  const before = bank.split(' ').map((name) => getServiceColor(name));
  for (const [service, look] of assignedColors) storedColors.set(service, look);
  assignedColors.clear();
  expect(
    bank
      .split(' ')
      .toReversed()
      .map((name) => getServiceColor(name)),
  ).toEqual(before.toReversed());
});

test('in one trace, services differ also if there are more of them than colours', () => {
  for (let index = 0; index < 200; index += 1) getServiceColor(`service ${index}`);
  const strings = Array.from({ length: 20 }, (_, index) => `service ${9 * index}`);
  const trace: Pick<Trace, 'strings' | 'service'> = { strings, service: Uint32Array.from(strings.keys()) };
  expect(new Set(assignServiceColors(trace as Trace)).size).toBe(20);
});
