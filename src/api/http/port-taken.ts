/** Says what to do when a node or a gateway cannot listen at its address. */
import { toError } from '../../common/errors.ts';
import { type Address, formatAddress } from '../../platform/pipe.ts';

/** The error for an address at which this process cannot listen; null for any other error. */
export function portTaken(error: unknown, flag: string, address: Address): Error | null {
  const { code } = toError(error) as NodeJS.ErrnoException;
  const where = formatAddress(address);
  switch (code) {
    case 'EADDRINUSE':
      return new Error(`${flag} ${where} is in use by another program. Stop that program, or choose another address.`);
    case 'EACCES':
      return new Error(`${flag} ${where} is not allowed for this user. Choose a port above 1023.`);
    case 'EADDRNOTAVAIL':
    case 'ENOTFOUND':
    case 'EAI_AGAIN':
      return new Error(
        `${flag} ${where} is not an address of this machine. Use 0.0.0.0:${address.port} to listen on all of its addresses.`,
      );
    default:
      return null;
  }
}
