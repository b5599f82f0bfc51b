/** Renders docs/commands.md from what each command declares to yargs. */
import assert from 'node:assert/strict';
import type { CommandModule, Options, PositionalOptions } from 'yargs';
import { commands } from '../../../src/cli/command-tree.ts';
import { toYargsOptions } from '../../../src/cli/command.ts';
import { settingTables } from '../../../src/cli/known-settings.ts';
import { connectionSettings } from '../../../src/config/client-flags.ts';
import type { Setting, Settings } from '../../../src/config/settings.ts';
import {
  formatCode,
  formatFlagList,
  formatHelp,
  formatNotice,
  joinParagraphs,
  renderSettingsTable,
  renderTable,
} from './markdown.ts';

interface CommandHelp {
  /** For example, `quorate cluster add`. */
  readonly name: string;
  /** The name, followed by the positional arguments. */
  readonly usage: string;
  readonly summary: string;
  readonly args: string[];
  readonly examples: string[];
  readonly flags: [name: string, setting: Setting<unknown>][];
  epilogue: string;
}

/** docs/configuration.md lists the flags of these commands. */
const serverCommands: ReadonlySet<string> = new Set(['quorate start', 'quorate gateway']);

export function renderCommandsPage(): string {
  const all = commands.flatMap((command) => collectHelp(command, 'quorate'));
  const index = all.map(({ name, summary }) => [`[${formatCode(name)}](${toAnchor(name)})`, formatHelp(summary)]);
  return `${formatNotice('src/cli/ and src/config/')}

# Commands

This page lists the commands of \`quorate\`, as \`quorate COMMAND --help\` describes them. Every flag can also be set through an [environment variable](configuration.md), such as \`QUORATE_URL\` for \`--url\`.

A command exits with code 1 if it fails, and for some [gaps](gaps.md) in its result. A node or gateway with an invalid setting exits with code 78, so that its supervisor can skip restarting it.

To save the results of a query to a file, use [\`quorate trace export\`](#quorate-trace-export). [\`quorate export\`](#quorate-export) is unrelated: it recovers spans from the disk of a stopped node. Where the help mentions exports that a node accepts or rejects, it means OTLP requests.

${renderTable(['Command', 'Purpose'], index)}

${joinParagraphs(all.map(renderCommand))}
`;
}

const toAnchor = (name: string): string => `#${name.replaceAll(' ', '-')}`;

/** Returns the help of a command and its subcommands. A command that only groups others is omitted. */
function collectHelp({ command, describe, builder }: CommandModule, parent: string): CommandHelp[] {
  const usage = `${parent} ${String(command)}`;
  const name = usage.replace(/ [<[].*/, '');
  const help: CommandHelp = { name, usage, summary: String(describe), args: [], examples: [], flags: [], epilogue: '' };
  const found = [help];
  const chain =
    <Args extends unknown[]>(record: (...args: Args) => unknown) =>
    (...args: Args): object => {
      record(...args);
      return parser;
    };
  const parser: object = {
    command: chain((subcommand: CommandModule) => found.push(...collectHelp(subcommand, name))),
    demandCommand: chain(() => found.shift()),
    positional: chain((arg: string, { describe: text = '' }: PositionalOptions) =>
      help.args.push(`- ${formatCode(arg)}: ${formatHelp(text)}`),
    ),
    options: chain((options: Readonly<Record<string, Options>>) => {
      if (serverCommands.has(name)) return;
      for (const [flag, option] of Object.entries(options)) help.flags.push([flag, findSetting(flag, option)]);
    }),
    example: chain((line: string, remark: string) => help.examples.push(remark === '' ? line : `# ${remark}\n${line}`)),
    epilogue: chain((text: string) => (help.epilogue = text)),
    group: chain(() => undefined),
    showHidden: chain(() => undefined),
    strictCommands: chain(() => undefined),
  };
  (builder as (recorder: object) => unknown)(parser);
  return found;
}

/** Returns the setting from which a yargs option was generated. */
function findSetting(flag: string, { description }: Options): Setting<unknown> {
  const setting = settingTables
    .flatMap((table) => table[flag] ?? [])
    .find((candidate) => toYargsOptions({ candidate })['candidate']?.description === description);
  assert(setting !== undefined, `--${flag} is missing from settingTables`);
  return setting;
}

function renderCommand({ name, usage, summary, args, examples, flags, epilogue }: CommandHelp): string {
  return joinParagraphs([
    `## ${name}`,
    `${formatHelp(summary)}.${usage === name ? '' : ` Usage: ${formatCode(usage)}`}`,
    args.join('\n'),
    examples.length === 0 ? '' : `\`\`\`sh\n${examples.join('\n').replaceAll('$0', 'quorate')}\n\`\`\``,
    renderEpilogue(epilogue),
    serverCommands.has(name)
      ? `For the flags, see [Configuration](configuration.md${toAnchor(name)}).`
      : renderFlags(flags),
  ]);
}

/** A paragraph with aligned columns keeps its layout. */
const renderEpilogue = (text: string): string =>
  joinParagraphs(
    text
      .split('\n\n')
      .map((paragraph) => (paragraph.includes('  ') ? `\`\`\`\n${paragraph}\n\`\`\`` : formatHelp(paragraph))),
  );

function renderFlags(flags: CommandHelp['flags']): string {
  const sharedSettings: Settings = connectionSettings;
  const { own, shared } = Object.groupBy(flags, ([flag, setting]) =>
    sharedSettings[flag] === setting ? 'shared' : 'own',
  );
  return joinParagraphs([
    own === undefined ? '' : renderSettingsTable(Object.fromEntries(own)),
    shared === undefined
      ? ''
      : `[Connection flags](configuration.md#other-commands): ${formatFlagList(shared.map(([flag]) => flag))}.`,
  ]);
}
