//! The table of geospatial commands.

use super::search::{
    georadius, georadius_ro, georadiusbymember, georadiusbymember_ro, geosearch, geosearchstore,
};
use super::{geoadd, geodist, geohash, geopos};
use crate::engine::command::Cost::{Linear, Plain};
use crate::engine::command::Effect::{Parts, Whole};
use crate::engine::command::{CommandSpec, Docs, Family, Flags, KeySpec, Keys, Members, access};
use crate::engine::types::sorted_set::commands::effects;

const GROW: Flags = Flags::WRITE.union(Flags::DENYOOM);
const GROW_MOVABLE: Flags = GROW.union(Flags::MOVABLE_KEYS);
const TWO_KEYS: Keys = Keys { first: 1, last: 2, step: 1 };

const fn docs(since: &'static str, complexity: &'static str, summary: &'static str) -> Docs {
    Docs::new("geo", since, complexity, summary)
}

const PER_MEMBER: &str = "O(1) for each member asked for.";
const PER_FOUND: &str =
    "O(N+log(M)) with N members in the cells around the area and M members in all.";
const PER_STORED: &str =
    "O(N+log(M)) with N members in the cells around the area and M members in all, to find them.";

pub(in crate::engine) static FAMILY: Family = Family::new(&[COMMANDS], &["GEOADD k 1 1 {}"]);

#[rustfmt::skip]
static COMMANDS: &[CommandSpec] = &[
    CommandSpec::engine("geoadd", -5, GROW, Keys::FIRST, geoadd,
        docs("3.2.0", "O(log(N)) for each member, where N is the length of the sorted set.",
            "Adds members with coordinates, or moves them."))
        .takes("key:key#0 condition:oneof?^6.2.0(nx:token='NX' xx:token='XX') \
            change:token?^6.2.0='CH' longitude_latitude_member:block*(longitude:double \
            latitude:double member:string)")
        .uses(access::UPDATE).notifies(&["zadd"])
        .costs(Plain).sends(Parts(effects::scores::<3>)).samples(&["k 5 5 1"]),
    CommandSpec::engine("geodist", -4, Flags::READONLY, Keys::FIRST, geodist,
        docs("3.2.0", "O(1)", "Measures the distance between two members."))
        .takes("key:key#0 member1:string member2:string unit:oneof?(m:token='M' km:token='KM' \
            ft:token='FT' mi:token='MI')")
        .members(Members::Each).costs(Plain).samples(&["k 1 1"]),
    CommandSpec::engine("geohash", -2, Flags::READONLY, Keys::FIRST, geohash,
        docs("3.2.0", PER_MEMBER, "Returns members' positions as geohashes."))
        .takes("key:key#0 member:string?*")
        .members(Members::Each).costs(Plain).samples(&["k"]),
    CommandSpec::engine("geopos", -2, Flags::READONLY, Keys::FIRST, geopos,
        docs("3.2.0", PER_MEMBER, "Returns members' longitude and latitude."))
        .takes("key:key#0 member:string?*")
        .members(Members::Each).costs(Plain).samples(&["k"]),
    CommandSpec::engine("georadius", -6, GROW_MOVABLE, Keys::FIRST, georadius,
        docs("3.2.0", PER_FOUND, "Finds or stores the members within a radius of a point."))
        .returns_data()
        .takes("key:key#0 longitude:double latitude:double radius:double unit:oneof(m:token='M' \
            km:token='KM' ft:token='FT' mi:token='MI') withcoord:token?='WITHCOORD' \
            withdist:token?='WITHDIST' withhash:token?='WITHHASH' \
            count:block?(count:integer='COUNT' any:token?^6.2.0='ANY') \
            order:oneof?(asc:token='ASC' desc:token='DESC') \
            store:oneof?(storekey:key#1='STORE' storedistkey:key#2='STOREDIST')")
        .keys_at(&[KeySpec::at(1, access::READ), KeySpec::option("STORE", 6, access::OVERWRITE),
            KeySpec::option("STOREDIST", 6, access::OVERWRITE)])
        .misses()
        .superseded("6.2.0", "`GEOSEARCH` and `GEOSEARCHSTORE` with the `BYRADIUS` argument")
        .notifies(&["georadiusstore", "del"]).changes_with(&["STORE", "STOREDIST"])
        .amplifies().costs(Linear(|_, _| 20)).sends(Whole).samples(&["k 1 1 9 M STORE new"]),
    CommandSpec::engine("georadius_ro", -6, Flags::READONLY, Keys::FIRST, georadius_ro,
        docs("3.2.10", PER_FOUND, "Finds the members within a radius of a point."))
        .takes("key:key#0 longitude:double latitude:double radius:double unit:oneof(m:token='M' \
            km:token='KM' ft:token='FT' mi:token='MI') withcoord:token?='WITHCOORD' \
            withdist:token?='WITHDIST' withhash:token?='WITHHASH' \
            count:block?(count:integer='COUNT' any:token?^6.2.0='ANY') \
            order:oneof?(asc:token='ASC' desc:token='DESC')")
        .superseded("6.2.0", "`GEOSEARCH` with the `BYRADIUS` argument")
        .costs(Linear(|_, _| 20)).samples(&["k 1 1 1 M"]),
    CommandSpec::engine("georadiusbymember", -5, GROW_MOVABLE, Keys::FIRST, georadiusbymember,
        docs("3.2.0", PER_FOUND, "Finds or stores the members within a radius of a member."))
        .returns_data()
        .takes("key:key#0 member:string radius:double unit:oneof(m:token='M' km:token='KM' \
            ft:token='FT' mi:token='MI') withcoord:token?='WITHCOORD' withdist:token?='WITHDIST' \
            withhash:token?='WITHHASH' count:block?(count:integer='COUNT' any:token?='ANY') \
            order:oneof?(asc:token='ASC' desc:token='DESC') \
            store:oneof?(storekey:key#1='STORE' storedistkey:key#2='STOREDIST')")
        .keys_at(&[KeySpec::at(1, access::READ), KeySpec::option("STORE", 5, access::OVERWRITE),
            KeySpec::option("STOREDIST", 5, access::OVERWRITE)])
        .misses()
        .superseded("6.2.0", "`GEOSEARCH` and `GEOSEARCHSTORE` with the `BYRADIUS` and \
            `FROMMEMBER` arguments")
        .notifies(&["georadiusstore", "del"]).changes_with(&["STORE", "STOREDIST"])
        .amplifies().costs(Linear(|_, _| 20)).sends(Whole).samples(&["k 1 1 M STOREDIST new"]),
    CommandSpec::engine("georadiusbymember_ro", -5, Flags::READONLY, Keys::FIRST,
        georadiusbymember_ro,
        docs("3.2.10", PER_FOUND, "Finds the members within a radius of a member."))
        .takes("key:key#0 member:string radius:double unit:oneof(m:token='M' km:token='KM' \
            ft:token='FT' mi:token='MI') withcoord:token?='WITHCOORD' withdist:token?='WITHDIST' \
            withhash:token?='WITHHASH' count:block?(count:integer='COUNT' any:token?='ANY') \
            order:oneof?(asc:token='ASC' desc:token='DESC')")
        .superseded("6.2.0", "`GEOSEARCH` with the `BYRADIUS` and `FROMMEMBER` arguments")
        .costs(Linear(|_, _| 20)).samples(&["k 1 1 M"]),
    CommandSpec::engine("geosearch", -7, Flags::READONLY, Keys::FIRST, geosearch,
        docs("6.2.0", PER_FOUND, "Finds the members in a circle, a box or a polygon."))
        .takes("key:key#0 from:oneof?(member:string='FROMMEMBER' \
            longitude_latitude:block='FROMLONLAT'(longitude:double latitude:double)) \
            by:oneof(circle:block(radius:double='BYRADIUS' unit:oneof(m:token='M' km:token='KM' \
            ft:token='FT' mi:token='MI')) box:block(width:double='BYBOX' height:double \
            unit:oneof(m:token='M' km:token='KM' ft:token='FT' mi:token='MI')) \
            polygon:block(num-vertices:integer='BYPOLYGON' \
            vertices:block*(longitude:double latitude:double))) \
            order:oneof?(asc:token='ASC' desc:token='DESC') count:block?(count:integer='COUNT' \
            any:token?='ANY') withcoord:token?='WITHCOORD' withdist:token?='WITHDIST' \
            withhash:token?='WITHHASH'")
        .costs(Linear(|_, _| 20)).samples(&["k FROMMEMBER 1 BYRADIUS 1 M"]),
    CommandSpec::engine("geosearchstore", -8, GROW, TWO_KEYS, geosearchstore,
        docs("6.2.0", PER_STORED, "Stores the members in a circle, a box or a polygon."))
        .takes("destination:key#0 source:key#1 from:oneof?(member:string='FROMMEMBER' \
            longitude_latitude:block='FROMLONLAT'(longitude:double latitude:double)) \
            by:oneof(circle:block(radius:double='BYRADIUS' unit:oneof(m:token='M' km:token='KM' \
            ft:token='FT' mi:token='MI')) box:block(width:double='BYBOX' height:double \
            unit:oneof(m:token='M' km:token='KM' ft:token='FT' mi:token='MI')) \
            polygon:block(num-vertices:integer='BYPOLYGON' \
            vertices:block*(longitude:double latitude:double))) \
            order:oneof?(asc:token='ASC' desc:token='DESC') count:block?(count:integer='COUNT' \
            any:token?='ANY') storedist:token?='STOREDIST'")
        .keys_at(&[KeySpec::at(1, access::OVERWRITE), KeySpec::at(2, access::READ)]).misses()
        .notifies(&["geosearchstore", "del"])
        .amplifies().costs(Linear(|_, _| 20)).sends(Whole)
        .samples(&["new k FROMMEMBER 1 BYRADIUS 1 M", "k k FROMLONLAT 0 0 BYRADIUS 1 M"]),
];
