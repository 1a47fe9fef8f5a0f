//! The limits of templates, and their messages.

use super::{rule, run_tick, sample, tick};
use crate::template::Template;
use crate::*;

fn annotated(template: &str) -> Rule {
    Rule { annotations: [("a".to_owned(), template.to_owned())].into(), ..rule("alert: A") }
}

fn expanded(template: &str, host: &str) -> String {
    let mut alerts = Alerts::default();
    tick(&mut alerts, &annotated(template), &[sample(host, 1.5)], 0, 0).unwrap().changed[0].annotations["a"].clone()
}

#[test]
fn a_label_is_never_read_as_a_template() {
    let host = "{{ query `up` }} %d $1 <b>";
    assert_eq!(expanded(r#"{{ $labels.host | printf "%s" | reReplaceAll "(.*)" "$1" }}"#, host), host);
}

/// The text is that of Prometheus 3.14.
#[test]
fn the_value_of_a_histogram_is_the_histogram() {
    let histogram = promql::Histogram { count: 4.0, sum: 10.0, positive: vec![(2, 4.0)], ..Default::default() };
    let result = [Sample { histogram: Some(histogram.into()), ..sample("a", 0.0) }];
    let outcome = tick(&mut Alerts::default(), &annotated("{{ $value }} {{ $value.Sum }}"), &result, 0, 0).unwrap();
    assert_eq!(outcome.changed[0].annotations["a"], "{count:4, sum:10, (2,4]:4} 10");
}

/// These two functions fail in `promtool`.
#[test]
fn the_external_url_has_its_functions() {
    let rule = annotated("{{ externalURL }}|{{ pathPrefix }}");
    for (url, path) in [("https://db.example:8086/a/b?c=/d", "/a/b"), ("http://db.example", ""), ("", "")] {
        let external = External { url: url.to_owned(), ..External::default() };
        let outcome = run_tick(&mut Alerts::default(), &rule, &[sample("a", 1.0)], (0, 0, &external), |_| Ok(vec![]));
        assert_eq!(outcome.unwrap().changed[0].annotations["a"], format!("{url}|{path}"));
    }
}

#[test]
fn a_template_that_exceeds_a_limit_yields_an_error_text() {
    let queries =
        |count: usize| format!("{{{{ range {count} }}}}{{{{ print . | query | first | value }}}}{{{{ end }}}}");
    assert_eq!(expanded(&queries(10), "a"), "7".repeat(10));
    assert_eq!(expanded("{{ range 64 }}{{ $labels.host }}{{ end }}", &"x".repeat(1024)).len(), 65_536);
    for (template, cause) in [
        (queries(11).as_str(), "more than 10 queries"),
        ("{{ range 64 }}{{ $labels.host }}{{ end }}.", "longer than 65536 bytes"),
        ("{{ $x := `ab` }}{{ range 60 }}{{ $x = print $x $x }}{{ end }}", "longer than 65536 bytes"),
        ("{{ range 9000000000000000000 }}{{ end }}", "more than 100000 steps"),
        ("{{ define `t` }}{{ template `t` }}{{ end }}{{ template `t` }}", "nested more than 64 levels"),
        ("{{ $x := 1 }}{{ range 10000 }}{{ $x = args $x }}{{ end }}", "args cannot be called"),
        ("{{ printf `%999999999d` 1 }}", "widths and precisions from 0 to 1000"),
        ("{{ reReplaceAll `` $labels.host $labels.host }}", "longer than 65536 bytes"),
        ("{{ match `((a{100}){100}){100}` `a` }}", "is invalid"),
        ("{{ if gt $value 1 }}high{{ end }}", "float64 and int cannot be compared; write 1.0"),
        ("{{ printf `%#v` $labels }}", "printf does not have this form"),
    ] {
        let text = expanded(template, &"x".repeat(1024));
        assert!(text.starts_with("<error expanding template: ") && text.contains(cause), "{template}: {text}");
    }
}

#[test]
fn costly_annotations_neither_stop_alerts_nor_change_their_labels() {
    let result = (0..1100).map(|number| sample(&format!("{number:04}"), 1.0)).collect::<Vec<_>>();
    let endless = format!("{{{{ range 1000 }}}}{{{{ $x := `{}` }}}}{{{{ end }}}}", "x".repeat(10_000));
    for (template, cause) in [
        ("{{ query $labels.host | len }}", "more than 1000 different queries"),
        (endless.as_str(), "the templates of the rule take more than"),
    ] {
        let labels = [("copy".to_owned(), "{{ $labels.host }}".to_owned())].into();
        let fired =
            tick(&mut Alerts::default(), &Rule { labels, ..annotated(template) }, &result, 0, 0).unwrap().changed;
        assert!(fired.iter().all(|alert| alert.labels.get("copy") == alert.labels.get("host")));
        assert!(!fired[0].annotations["a"].contains(cause) && fired[1099].annotations["a"].contains(cause));
    }
}

#[test]
fn a_mistake_in_a_template_is_named() {
    let (parentheses, blocks) = (format!("{{{{ {} }}}}", "(".repeat(10_000)), "{{if 1}}".repeat(5_000));
    let (variables, long) = ("{{$x := 1}}".repeat(300), "x".repeat(70_000));
    for (template, cause) in [
        ("{{ $value", "lacks its closing }}"),
        ("{{ $value }", "unexpected '}'"),
        ("{{ }}", "lacks a value"),
        ("{{ $label.host }}", "the variable $label is not defined"),
        ("{{ if 1 }}{{ $x := 1 }}{{ end }}{{ $x }}", "the variable $x is not defined"),
        ("{{ define `t` }}{{ $labels }}{{ end }}", "the variable $labels is not defined"),
        ("{{ $labels.a-b }}", "read such a label with index"),
        ("{{ $value | round }}", "the function \"round\" does not exist"),
        ("{{ $value * 100 }}", "unexpected '*'"),
        ("{{ $value | 1 }}", "a function must follow"),
        ("{{ printf '%d' 1 }}", "single quotes hold one character"),
        ("{{ printf “%d” 1 }}", "unexpected '“'"),
        ("{{ match \"\\d\" `1` }}", "invalid escape"),
        ("{{ \"a }}", "lacks its closing \""),
        ("{{ 1x }}", "no valid number"),
        ("{{ (1 }}", "a parenthesis is not closed"),
        ("{{ 1) }}", "unexpected \")\""),
        ("{{ if 1 }}", "\"if\" lacks its \"end\""),
        ("{{ end }}", "\"end\" belongs to no block"),
        ("{{ if 1 }}{{ else }}{{ else }}{{ end }}", "unexpected \"else\""),
        ("{{ break }}", "not allowed in this place"),
        ("{{/* a }}", "a comment must end"),
        (parentheses.as_str(), "more than 32 levels"),
        (blocks.as_str(), "more than 32 levels"),
        (variables.as_str(), "more than 256 variables"),
        (long.as_str(), "longer than 65536 bytes"),
    ] {
        let message = Template::parse(template).err().unwrap_or_default();
        assert!(message.contains(cause), "{cause}: {message}");
    }
}

#[test]
fn no_part_of_a_template_makes_it_panic() {
    let whole = r#"é{{- range $i, $é := slice "é\u00e9\303" 1 | query -}}{{ printf "%[1]*.é%é" 'é' -.5e+1 0x1f }}{{ (toTime 1).Format "Janü.00" }}{{ end }}"#;
    assert!(!expanded(whole, "a").starts_with("<error"));
    for (at, character) in whole.char_indices() {
        for template in [whole[..at].to_owned(), format!("{}{}", &whole[..at], &whole[at + character.len_utf8()..])] {
            let _ = tick(&mut Alerts::default(), &annotated(&template), &[sample("a", 1.0)], 0, 0);
        }
    }
}
