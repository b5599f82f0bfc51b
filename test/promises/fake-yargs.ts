/**
 * Loaded by `--import`, this module replaces yargs. Instead of running a command, the program prints every command,
 * argument and flag that it declares, one per line and without the program's name.
 */
import { registerHooks } from 'node:module';
import type { CommandModule, Options } from 'yargs';

type Builder = (parser: object) => unknown;

const lines: string[] = [];

registerHooks({
  resolve: (specifier, context, nextResolve) =>
    nextResolve(specifier === 'yargs' ? import.meta.url : specifier, context),
});

// oxlint-disable-next-line import/no-default-export -- yargs has a default export
export default (): object => createRecorder('');

/** A stand-in for the yargs parser of the command at `path`. */
function createRecorder(path: string): object {
  const requiredFlags: string[] = [];
  const methods = {
    command(definition: string | CommandModule, _description?: string, build?: Builder) {
      const {
        command,
        aliases = [],
        builder,
      } = typeof definition === 'string' ? { command: definition, builder: build } : definition;
      for (const usage of [command ?? [], aliases].flat()) {
        lines.push(`${path} ${usage}`);
        (builder as Builder | undefined)?.(createRecorder(`${path} ${usage.replace(/ [<[].*/, '')}`));
      }
    },
    options(flags: Readonly<Record<string, Options>>) {
      for (const [name, flag] of Object.entries(flags)) {
        for (const flagName of [name, flag.alias ?? []].flat())
          for (const value of listValueForms(flag)) lines.push(`${path} --${flagName}${value}`);
        if (flag.demandOption === true || flag.description?.endsWith('(required)') === true)
          requiredFlags.push(`--${name}`);
      }
      if (requiredFlags.length > 0) lines.push(`${path} needs only ${requiredFlags.join(' ')}`);
    },
    showHidden: (name: string) => void lines.push(`${path} --${name}`),
    parseAsync: () => {
      process.stdout.write(lines.join('\n'), () => process.exit(0));
      return new Promise(() => undefined);
    },
  };
  const parser: object = new Proxy(methods, {
    get:
      (_, method) =>
      (...args: never) =>
        (Reflect.get(methods, method) as undefined | ((...values: never) => unknown))?.(...args) ?? parser,
  });
  return parser;
}

/** The forms of value that a flag accepts, listed separately so that a new form only adds a line. */
function listValueForms({ choices, description = '', requiresArg }: Options): string[] {
  const forms = choices ?? /^(\S+) {2}/.exec(description)?.[1]?.split('|') ?? [requiresArg === true ? 'VALUE' : ''];
  return forms.map((form) => ` ${String(form)}`.trimEnd());
}
