//! A topic that rejects the output of many inputs.

use super::*;

#[test]
fn each_rejected_output_costs_only_its_input() {
    for mode in [QUICK_COMMIT, EXACTLY_ONCE] {
        on_brokers(async |cluster| {
            cluster.brokers().require_keys(OUT);
            cluster.brokers().set_round_trip(millis(20));
            let produced = requests(cluster, ApiKey::Produce);
            produce_batch(cluster, &["x"; 500]);

            let is_bad = |offset: &i64| offset % 10 == 3;
            let policy = retry(0).rejected_output(Then::DeadLetter(DEAD.into())).give_up_at_once();
            let subscribe = |out: Output| {
                topic().on_failure(policy).handle_async(async move |record| {
                    let key = (!is_bad(&record.offset())).then_some("key");
                    out.emit(&record, Outgoing::to(OUT).key(key).value(record.offset().to_string()))
                })
            };
            let began = Instant::now();
            let _member = start_with(cluster, &[mode], subscribe).await;
            while committed(cluster, 0) != Some(500) && began.elapsed() < secs(900) {
                sleep(millis(100)).await;
            }
            println!("{mode:?}: {:?}, {} requests", began.elapsed(), produced.count());

            let good = (0..500).filter(|offset| !is_bad(offset));
            assert_eq!(output(cluster), Vec::from_iter(good.map(|offset| offset.to_string())), "{mode:?}");
            assert_eq!(letters(cluster), Vec::from_iter((0..500).filter(is_bad)), "{mode:?}");
        });
    }
}
