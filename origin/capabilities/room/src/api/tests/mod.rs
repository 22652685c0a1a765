//! A sale by its routes, on a cluster of one. What passes between nodes is tested in `hub`.

mod auction_house;
mod bidding;
mod caller;
mod catalogue;
mod proof;
mod results;
mod rights;
mod sale_day;

use serde_json::Value;

/// These members of each object in a list.
fn columns(list: &Value, members: &[&str]) -> Value {
    let row = |object: &Value| members.iter().map(|name| object[name].clone()).collect::<Value>();
    list.as_array().unwrap().iter().map(row).collect()
}
