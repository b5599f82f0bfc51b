/**
 * The entry point of the `quorate` command. It checks the Node.js version before loading the program, which an older
 * Node.js could not even parse. This file must therefore have no static imports.
 */
const [major = ''] = process.versions.node.split('.');
if (Number(major) < 26) {
  process.stderr.write(
    `Quorate requires Node.js 26 or later, found ${process.versions.node}: upgrade Node.js, or use the Quorate release archive, which bundles it\n`,
  );
  process.exit(1);
}
// npm already rejects Windows, with the advice in the `os` field of package.json, unless the installation is forced.
if (process.platform === 'win32') {
  process.stderr.write('Quorate does not run on Windows: use WSL 2 or Docker\n');
  process.exit(1);
}

async function run(): Promise<void> {
  if (process.pid === 1) (await import('./init-signals.ts')).handleEarlySignals();
  (await import('../platform/real/fast-api-calls.ts')).disableFastApiCalls();
  // A program that starts local nodes gives them an IPC channel (dev/local-process.ts). The channel closes when
  // that program exits, even after `kill -9`, and the nodes then stop. This applies only if STOPS_WITH_PARENT is set,
  // because process managers also provide a channel, and their nodes must outlive them.
  if (process.channel && process.env['STOPS_WITH_PARENT'] !== undefined) {
    process.once('disconnect', () => process.kill(process.pid, 'SIGTERM'));
    process.channel.unref();
  }
  await import('./main.ts');
}

void run();
