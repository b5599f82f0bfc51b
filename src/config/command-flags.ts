/** Reads a command's settings, and recognizes the flags and environment variables of all commands. */
import { devSettings } from './dev-flags.ts';
import { gatewaySettings } from './gateway-flags.ts';
import { nodeSettings, startSettings } from './node-flags.ts';
import { ConfigError, readSettings, describeUnknownVariables, toVariableName } from './settings.ts';
import type { Settings, SettingSources, SettingValues } from './settings.ts';
import { connectionSettings } from './client-flags.ts';
import * as alertTables from './alert-command-flags.ts';
import * as archiveTables from './archive-command-flags.ts';
import * as authTables from './auth-command-flags.ts';
import * as clusterTables from './cluster-command-flags.ts';
import * as dataTables from './data-command-flags.ts';
import { initSettings } from './init-command-flags.ts';
import * as traceTables from './trace-command-flags.ts';

/** The settings of all commands. Every export of a `*-command-flags.ts` file is the table of a command. */
export const settingTables: readonly Settings[] = [
  devSettings,
  nodeSettings,
  gatewaySettings,
  initSettings,
  connectionSettings,
  ...Object.values({
    ...traceTables,
    ...clusterTables,
    ...dataTables,
    ...archiveTables,
    ...authTables,
    ...alertTables,
  }),
];

/**
 * Whether `argument` is a flag that takes no value, such as `--yes`. This depends on the command: `--archive` takes a
 * value for `quorate start` and `init`, but not for a search.
 */
export const isBooleanFlag = (argument: string, command: string | undefined): boolean =>
  (command === 'start' || command === 'init' ? [nodeSettings as Settings] : settingTables).some(
    (settings) => argument.startsWith('--') && settings[argument.slice(2)]?.placeholder === '',
  );

/**
 * Returns a warning for each `QUORATE_*` variable that matches no setting, or that configures the other kind of server
 * than `command`. Client commands often share a server's environment, so their variables are allowed everywhere.
 */
export function listVariableWarnings(environment: SettingSources['environment'], command?: string): string[] {
  const stems = settingTables.flatMap((table) =>
    Object.entries(table).map(([name, { variableStem }]) => variableStem ?? name),
  );
  const warnings = describeUnknownVariables(environment, [...stems, 'config']);
  if (command !== 'start' && command !== 'gateway') return warnings;
  const ownSettings = { ...connectionSettings, ...(command === 'start' ? startSettings : gatewaySettings) };
  const unusedVariables = Object.keys({ ...startSettings, ...gatewaySettings })
    // The container image sets QUORATE_DATA for every command.
    .filter((name) => !(name in ownSettings) && name !== 'data')
    .map(toVariableName)
    .filter((variable) => /^(?!tcp:)./.test(environment[variable] ?? ''));
  return [
    ...warnings,
    ...unusedVariables.map((variable) => `${variable} does not apply to \`quorate ${command}\` and is ignored.`),
  ];
}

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
