fn main() -> tally::Result {
    bench_floor::consume(tally::Course::from_arguments()?, |_| Ok(()))
}
