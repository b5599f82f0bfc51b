/**
 * A minimal Debian with systemd, booted in an ephemeral systemd-nspawn container. It shares the host's network, so
 * tests reach its services at 127.0.0.1. Requires root.
 */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { onTestFinished } from 'vitest';
import { eventually } from '../support/quorate-client.ts';

const packages = 'systemd-sysv,dbus,libnss-systemd,libstdc++6,libatomic1';
const imageDir = join(tmpdir(), 'quorate-debian');

/** Builds the image unless it already exists. A build takes about a minute. */
async function buildImage(): Promise<void> {
  if (existsSync(imageDir)) return;
  const partialImageDir = `${imageDir}.part`;
  rmSync(partialImageDir, { recursive: true, force: true });
  const args = ['--quiet', '--variant=essential', `--include=${packages}`, 'bookworm', partialImageDir];
  await promisify(execFile)('mmdebstrap', args, { maxBuffer: 2 ** 26 });
  renameSync(partialImageDir, imageDir);
}

function isSystemd(pid: number): boolean {
  try {
    return readFileSync(`/proc/${pid}/comm`, 'utf8') === 'systemd\n';
  } catch {
    // The process has already exited.
    return false;
  }
}

export interface CommandResult {
  readonly code: number;
  /** Standard output and standard error, combined. */
  readonly text: string;
}

export class DebianMachine {
  readonly #initPid: number;

  private constructor(initPid: number) {
    this.#initPid = initPid;
  }

  /** Boots a machine that stops when the test ends. `mounts` maps paths in the container to paths on the host. */
  static async boot(mounts: Readonly<Record<string, string>>): Promise<DebianMachine> {
    await buildImage();
    const binds = Object.entries(mounts).map(([containerPath, hostPath]) => `--bind-ro=${hostPath}:${containerPath}`);
    const flags = ['--quiet', '--boot', '--ephemeral', '--register=no', '--keep-unit', '--console=pipe'];
    const container = spawn('systemd-nspawn', [...flags, `--directory=${imageDir}`, ...binds], { stdio: 'ignore' });
    const exited = once(container, 'exit');
    const listChildren = (): number[] => {
      const text = readFileSync(`/proc/${container.pid}/task/${container.pid}/children`, 'utf8');
      return text.split(' ').filter(Boolean).map(Number);
    };
    onTestFinished(async () => {
      // Killing the init process stops the container, and systemd-nspawn then removes its files.
      if (container.exitCode === null) for (const child of listChildren()) process.kill(child, 'SIGKILL');
      await exited;
    });
    const initPid = await eventually('the init process of the container', async () => listChildren().find(isSystemd));
    const machine = new DebianMachine(initPid);
    await eventually('the boot to finish', async () =>
      /^(running|degraded)$/m.test((await machine.run('systemctl is-system-running')).text),
    );
    return machine;
  }

  /** Runs a shell command as root. */
  run(script: string): Promise<CommandResult> {
    const nsenterFlags = ['--target', String(this.#initPid), '--mount', '--uts', '--ipc', '--pid', '--root', '--wd'];
    const environment = ['env', '--ignore-environment', 'PATH=/usr/sbin:/usr/bin:/sbin:/bin', 'HOME=/root'];
    return new Promise((resolve) => {
      execFile('nsenter', [...nsenterFlags, '--', ...environment, 'sh', '-c', `exec 2>&1; ${script}`], (error, text) =>
        resolve({ code: error === null ? 0 : Number(error.code), text }),
      );
    });
  }
}
