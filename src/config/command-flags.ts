/** Reads the settings of a command. Each command in src/cli/commands declares its own table. */
import { ConfigError, readSettings } from './settings.ts';
import type { Settings, SettingSources, SettingValues } from './settings.ts';

/**
 * The values that a command receives. A setting that is unset and has no default is null. A `default` in angle
 * brackets, such as `<none>`, is only help text.
 */
export type ResolvedSettings<Table extends Settings> = {
  readonly [Name in keyof Table]:
    | NonNullable<SettingValues<Table>[Name]>
    | (Table[Name] extends { readonly requiredHint: string }
        ? never
        : Table[Name] extends { readonly default: `<${string}` }
          ? null
          : never);
};

/** Reads the settings of a command, and applies their defaults. Throws ConfigError. */
export function readCommandSettings<Table extends Settings>(
  settings: Table,
  sources: Omit<SettingSources, 'readFile'>,
): ResolvedSettings<Table> {
  const { values } = readSettings(settings, { ...sources, readFile: () => '{}' });
  const resolved = Object.entries(settings).map(([name, { requiredHint, parse, default: defaultText = '<none>' }]) => {
    if (values[name] === undefined && requiredHint !== undefined)
      throw new ConfigError(`--${name} is required. Specify --${name} ${requiredHint}.`);
    return [name, values[name] ?? (defaultText.startsWith('<') ? null : parse(defaultText))];
  });
  return Object.fromEntries(resolved) as ResolvedSettings<Table>;
}
