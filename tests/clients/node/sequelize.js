// Sequelize: tables made, made to fit and described; finding a row or making it; errors that name their columns.
const { DataTypes, Op, Sequelize } = require("sequelize");

const sequelize = new Sequelize(process.argv[2], { logging: false });

const Site = sequelize.define("Site", {
  name: { type: DataTypes.STRING, allowNull: false, unique: true },
  kind: DataTypes.ENUM("a", "b"),
  settings: DataTypes.JSONB,
  tags: DataTypes.ARRAY(DataTypes.STRING),
  area: DataTypes.DECIMAL(10, 2),
  ip: DataTypes.INET,
  day: DataTypes.DATEONLY,
  key: { type: DataTypes.UUID, defaultValue: DataTypes.UUIDV4 },
});
const columns = { at: { type: DataTypes.DATE, primaryKey: true }, v: DataTypes.DOUBLE, n: DataTypes.BIGINT };
const indexes = [{ fields: ["v"] }, { unique: true, fields: ["at", "n"] }];
const Reading = sequelize.define("Reading", columns, { timestamps: false, indexes });
Site.hasMany(Reading, { onDelete: "CASCADE" });
Reading.belongsTo(Site);

async function main() {
  await sequelize.sync({ force: true });
  await sequelize.sync();
  await sequelize.sync({ alter: true });
  const queries = sequelize.getQueryInterface();
  console.log(Object.keys(await queries.describeTable("Sites")).sort().join());
  for (const index of await queries.showIndex("Readings")) {
    console.log(index.name, index.unique, index.primary, index.fields.map((field) => field.attribute).join());
  }

  const details = { settings: { a: 1 }, tags: ["x"], area: "1.50", ip: "10.0.0.1", day: "2026-03-01" };
  const site = await Site.create({ name: "n", kind: "a", ...details });
  const reading = (day, v) => ({ at: new Date(Date.UTC(2026, 0, day)), v, n: day, SiteId: site.id });
  const updateOnDuplicate = ["v"];
  await Reading.bulkCreate(
    [1, 2, 3].map((day) => reading(day, day)),
    { updateOnDuplicate },
  );
  await Reading.bulkCreate(
    [2, 3, 4].map((day) => reading(day, day * 10)),
    { updateOnDuplicate },
  );
  const found = await Site.findOne({
    where: { name: "n", "settings.a": 1 },
    include: [{ model: Reading, where: { v: { [Op.gte]: 10 } }, required: false }],
    order: [[Reading, "at", "DESC"]],
  });
  console.log(
    found.tags,
    found.area,
    found.ip,
    found.day,
    found.Readings.map((reading) => reading.v),
  );
  const where = { v: { [Op.between]: [0, 100] } };
  console.log(await Reading.findAndCountAll({ where, limit: 2, raw: true, attributes: ["v"], order: ["at"] }));
  console.log(await Reading.sum("v"), await Reading.max("n"));

  for (const _ of [1, 2]) {
    const [other, isNew] = await Site.findOrCreate({ where: { name: "m" }, defaults: { kind: "b" } });
    console.log(other.name, other.kind, isNew);
  }
  await Site.upsert({ name: "m", kind: "a" });
  await Site.increment({ area: 1 }, { where: { name: "n" } });
  await sequelize.transaction((transaction) => Site.update({ kind: "b" }, { where: { name: "n" }, transaction }));
  console.log(await Site.findAll({ attributes: ["name", "kind", "area"], order: ["name"], raw: true }));

  const taken = await Site.create({ name: "n" }).catch((error) => error);
  console.log(
    taken.name,
    taken.errors.map((error) => error.path),
  );
  const alone = await Reading.create({ at: new Date(0), SiteId: 999 }).catch((error) => error);
  console.log(alone.name, alone.table, alone.index);
  console.log(await Site.destroy({ where: { name: "n" } }), await Reading.count());
  await sequelize.close();
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
