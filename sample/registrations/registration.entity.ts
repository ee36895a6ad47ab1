import { Entity, PrimaryKey, Property } from '@mikro-orm/decorators/legacy';

@Entity({ tableName: 'registrations' })
export class Registration {
  @PrimaryKey({ type: 'integer' })
  id!: number;

  @Property({ type: 'string' })
  email!: string;

  @Property({ type: 'string' })
  name!: string;

  @Property({ type: 'datetime' })
  registeredAt!: Date;

  /** The batch that has imported it, if one has. */
  @Property({ type: 'string', nullable: true })
  importId?: string;
}
