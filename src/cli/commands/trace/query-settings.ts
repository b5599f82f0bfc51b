/** The flags that several `quorate trace` commands share. */
import {
  createChoiceSetting,
  createBooleanSetting,
  parseBoolean,
  parseTime,
  createFileSetting,
} from '../../../config/flag-values.ts';
import { InvalidValue, defineSettings } from '../../../config/settings.ts';

export const consistencySetting = createChoiceSetting(
  ['linearizable', 'stale'],
  '<linearizable in cp mode, stale in ap mode>',
  'Read consistency. `linearizable` includes every acknowledged span. `stale` reads the local data of one node, and works without a leader.',
);

export const jsonFormatSetting = createBooleanSetting('Shorthand for `--format json`.');

export const jsonLinesSetting = createBooleanSetting('Prints each trace as a JSON object on its own line.');

/** The parameter `archive` of a request. Null leaves the choice to the server. */
export type ArchiveParameter = 'true' | 'false' | null;

export const archiveSetting = {
  ...createBooleanSetting(
    'By default, the archive is read if the time range needs it, which is slower. `--archive=false` reads only the log. `--archive` always includes the archive, and prints the size of its files first.',
  ),
  default: '<auto>',
  // In a container, commands inherit the node's variables, where QUORATE_ARCHIVE is the archive location.
  parse: (text: string): ArchiveParameter => {
    const value = parseBoolean(text);
    return value instanceof InvalidValue ? null : `${value}`;
  },
  diagnose: (text: string) =>
    parseBoolean(text) instanceof InvalidValue && !text.includes('/') ? ['is not a boolean, so it has no effect'] : [],
} as const;

export const searchRangeSettings = defineSettings({
  from: {
    kind: 'scalar',
    placeholder: 'TIME',
    description: 'Start of the time range: an age such as 1h, or a timestamp such as "2026-12-21 13:52".',
    parse: parseTime,
    default: '<no lower bound>',
  },
  to: {
    kind: 'scalar',
    placeholder: 'TIME',
    description: 'End of the time range, in the same format as --from.',
    parse: parseTime,
    default: '<no upper bound>',
  },
});

/** Splits at the commas outside double quotes. */
export function parseExpressions(text: string): string[] | InvalidValue {
  const items = text.match(/(?:"(?:[^"\\]|\\.)*"|[^,])+/g) ?? [];
  const expressions = items.map((item) => item.trim()).filter((item) => item !== '');
  return expressions.length > 0 ? expressions : new InvalidValue('is empty');
}

/** Ignores text in quotes or parentheses, where a separator is part of a name. */
export const hasSeparator = (item: string): boolean =>
  /[\s,;|\uFF0C]/.test(item.replaceAll(/"(?:[^"\\]|\\.)*"|\([^)]*\)/g, '').trim());

export function diagnoseExpressions(text: string): string[] {
  const items = parseExpressions(text);
  return Array.isArray(items) && items.some(hasSeparator)
    ? ['has an item that looks like a list: separate items with commas']
    : [];
}

export const exportFileSettings = defineSettings({
  output: createFileSetting(
    'Writes to this file instead of stdout, readable only by you. Its extension selects the format, and `.gz` compresses it. Until the export is complete, the name ends in `.incomplete`.',
  ),
  bom: createBooleanSetting('Starts the CSV with a byte order mark, which Excel needs for text that is not ASCII.'),
});
