//! Gives arbitrary text to everything that reads SQL. Nothing may panic, overflow the stack or take long.

#![no_main]

use syntax::lexer::Lexer;

libfuzzer_sys::fuzz_target!(|sql: &str| {
    for token in Lexer::new(sql) {
        assert!(!token.text.is_empty() && token.text == &sql[token.start..token.end()]);
        let _ = token.value();
    }
    match syntax::parse(sql) {
        Ok(all) => {
            for parsed in all {
                let alone = syntax::parse(&parsed.text).expect("a statement can be read without its neighbors");
                assert_eq!(syntax::print(&alone[0].statement), syntax::print(&parsed.statement));
            }
        }
        Err(error) => assert!(error.position.is_none_or(|at| at as usize <= sql.chars().count() + 1)),
    }
    let _ = syntax::plpgsql::parse_block(sql);
    let _ = syntax::stored_expression(sql);
    let _ = syntax::normalize(sql, &mut String::new());
    let _ = syntax::without_passwords(sql);
});
