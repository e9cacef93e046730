//! The messages of `order.proto`. The benchmark fills its topic with them too.

#[derive(Clone, PartialEq, prost::Message)]
pub struct Order {
    #[prost(int64, tag = "1")]
    pub id: i64,
    #[prost(string, tag = "2")]
    pub customer: String,
    #[prost(bool, tag = "3")]
    pub is_paid: bool,
    #[prost(int64, tag = "4")]
    pub at: i64,
    #[prost(string, optional, tag = "5")]
    pub coupon: Option<String>,
    #[prost(message, repeated, tag = "6")]
    pub lines: Vec<Line>,
    #[prost(string, tag = "7")]
    pub note: String,
}

impl prost::Name for Order {
    const PACKAGE: &str = "shop";
    const NAME: &str = "Order";
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Line {
    #[prost(string, tag = "1")]
    pub article: String,
    #[prost(int32, tag = "2")]
    pub count: i32,
    #[prost(double, tag = "3")]
    pub price: f64,
}
