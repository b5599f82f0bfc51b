/** Reads the control groups of this process. A limit on any ancestor, such as a systemd slice, applies to it too. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

export interface CgroupPaths {
  /** The mount point of the cgroup file system. */
  readonly root: string;
  /** The file that lists the cgroups of the process. */
  readonly membership: string;
}

export const systemCgroupPaths: CgroupPaths = { root: '/sys/fs/cgroup', membership: '/proc/self/cgroup' };

/** Returns an empty string if the file cannot be read. */
export function readCgroupFile(...path: readonly string[]): string {
  try {
    return readFileSync(join(...path), 'latin1').trim();
  } catch {
    return '';
  }
}

/**
 * Returns the directory of the process's cgroup, followed by those of its ancestors. Some may not exist, because a
 * container can have its own cgroup mounted as the root.
 */
export function listCgroupDirectories(controller: 'cpu' | 'memory', { root, membership }: CgroupPaths): string[] {
  const lines = Array.from(readCgroupFile(membership).matchAll(/^\d+:([^:\n]*):(.*)$/gm));
  // In cgroup v1, each controller has its own hierarchy. The single hierarchy of v2 lists no controllers.
  const v1Line = lines.find(([, controllers = '']) => controllers.split(',').includes(controller));
  const path = (v1Line ?? lines.find(([, controllers]) => controllers === ''))?.[2] ?? '';
  const base = v1Line === undefined ? root : join(root, controller);
  const segments = path.split('/').filter((segment) => segment !== '');
  // The process is outside its cgroup namespace, so none of the visible cgroups contains it.
  if (segments.includes('..')) return [];
  return [...segments.map((_, depth) => join(base, ...segments.slice(0, segments.length - depth))), base];
}
