/**
 * A ticket records the reason for a legal hold or a deletion, usually as an ID from another system. It is stored
 * permanently.
 */
import { badRequest } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';

/** Returns the name under which a client's change is stored. It has the same length limit as a ticket. */
export const getActorName = ({ name }: { readonly name: string }): string => name.slice(0, limits.ticketCharactersMax);

/** Returns the trimmed ticket. Throws `bad-request` if it is invalid. */
export function parseTicket(value: string): string {
  const ticket = value.trim();
  if (ticket === '') throw badRequest('ticket must not be empty: provide a reason, such as "case 12"');
  if (ticket.length > limits.ticketCharactersMax)
    throw badRequest(`ticket must be at most ${limits.ticketCharactersMax} characters, got ${ticket.length}`);
  // Listings print a ticket on one line.
  if (/[\p{Cc}\p{Cs}\u2028\u2029]/u.test(ticket)) throw badRequest('ticket must not contain control characters');
  return ticket;
}
