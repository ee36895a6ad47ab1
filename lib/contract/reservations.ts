import type { Receipt } from './settlement.js';

/** A delivery that has not been settled. Its lease may have expired. */
export interface Reservation {
  readonly id: string;
  readonly receipt: Receipt;
}

/** Lets a command settle the deliveries of a crashed worker. It is not part of the public contract. */
export interface ListsReservations {
  /** Leaves out the jobs of groups. */
  listReservations(queue: string): Promise<Reservation[]>;
}

export function listsReservations(backend: object): backend is ListsReservations {
  return 'listReservations' in backend;
}
