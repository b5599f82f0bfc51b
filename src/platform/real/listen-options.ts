/** Converts an address into the options of `net.Server.listen`. */
import type { ListenOptions } from 'node:net';
import { allInterfaces } from '../hosts.ts';
import type { Address } from '../pipe.ts';

/** Without a host, Node.js binds `::`, or 0.0.0.0 on a machine without IPv6. With the host `::`, it would fail there. */
export const toListenOptions = ({ host, port }: Address): ListenOptions =>
  host === allInterfaces ? { port } : { host, port };
