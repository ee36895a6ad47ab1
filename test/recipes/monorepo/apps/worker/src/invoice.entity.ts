import { Column, Entity, PrimaryColumn } from 'typeorm';

@Entity('invoices')
export class Invoice {
  @PrimaryColumn() jobId!: string;
  @Column() tenant!: string;
  @Column() email!: string;
  @Column() cents!: number;
}
