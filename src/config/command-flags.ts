/** Reads a command's settings, and recognizes the flags and environment variables of all commands. */
import { devSettings } from './dev-flags.ts';
import { gatewaySettings } from './gateway-flags.ts';
import { nodeSettings } from './node-flags.ts';
import { ConfigError, readSettings, describeUnknownVariables } from './settings.ts';
import type { Settings, SettingSources, SettingValues } from './settings.ts';
import { connectionSettings } from './client-flags.ts';
import * as archiveTables from './archive-command-flags.ts';
import * as authTables from './auth-command-flags.ts';
import * as clusterTables from './cluster-command-flags.ts';
import * as dataTables from './data-command-flags.ts';
import * as traceTables from './trace-command-flags.ts';

/** The settings of all commands. Every export of a `*-command-flags.ts` file is the table of a command. */
const settingTables: readonly Settings[] = [
  devSettings,
  nodeSettings,
  gatewaySettings,
  connectionSettings,
  ...Object.values({ ...traceTables, ...clusterTables, ...dataTables, ...archiveTables, ...authTables }),
];

/**
 * Whether `argument` is a flag that takes no value, such as `--yes`. This depends on the command: `--archive` takes a
 * value for `quorate start`, but not for a search.
 */
export const isBooleanFlag = (argument: string, command: string | undefined): boolean =>
  (command === 'start' ? [nodeSettings as Settings] : settingTables).some(
    (settings) => argument.startsWith('--') && settings[argument.slice(2)]?.placeholder === '',
  );

/**
 * Returns a warning for each `QUORATE_*` variable that matches no setting. It may be mistyped, or belong to another
 * program.
 */
export const listVariableWarnings = (environment: SettingSources['environment']): string[] =>
  describeUnknownVariables(Object.keys(environment), [...settingTables.flatMap(Object.keys), 'config']);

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
