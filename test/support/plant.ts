/**
 * Plants a known bug, to prove that a test detects it (mutation testing). Loaded with `--import`, this module patches
 * one source file as it is read. The search string must occur exactly once and the file must be loaded; otherwise the
 * process fails, because a patch that is not applied would prove nothing. The environment variable PLANT contains the
 * patch as JSON.
 */
import { registerHooks } from 'node:module';

export interface Plant {
  /** Relative to the repository root. */
  readonly file: string;
  readonly find: string;
  readonly replace: string;
  /** Import declarations that `replace` needs and the file lacks. */
  readonly imports?: string;
}

/** The exit code of a process in which the patch could not be applied. */
const plantFailedExitCode = 97;

const plantJson = process.env['PLANT'];
if (plantJson !== undefined) {
  const { file, find, replace, imports = '' } = JSON.parse(plantJson) as Plant;
  let isApplied = false;
  registerHooks({
    load(url, context, nextLoad) {
      const loadResult = nextLoad(url, context);
      if (!url.endsWith(`/${file}`)) return loadResult;
      const { source } = loadResult;
      const text = typeof source === 'string' ? source : new TextDecoder().decode(source ?? new Uint8Array(0));
      const pieces = text.split(find);
      if (pieces.length !== 2) {
        process.stderr.write(`plant: the search string occurs ${pieces.length - 1} times in ${file}\n`);
        process.exit(plantFailedExitCode);
      }
      isApplied = true;
      return { ...loadResult, source: imports + pieces.join(replace) };
    },
  });
  process.on('exit', () => {
    if (isApplied) return;
    process.stderr.write(`plant: ${file} was never loaded\n`);
    process.exitCode = plantFailedExitCode;
  });
}
