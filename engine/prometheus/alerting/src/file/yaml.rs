//! YAML as a tree whose nodes know their lines. Aliases and merge keys are resolved, and all scalars but null are text.

use granit_parser::{ErrorKind, Event, Parser, ScalarStyle, ScanError, StrInput, Tag};
use proto::{Error, Result, SqlState};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::rc::Rc;

/// A manifest in a list of manifests has eight levels, and its metadata may have a dozen.
const DEPTH_MAX: usize = 32;
/// The size of the tree if each alias were a copy.
const TREE_BYTES_MAX: usize = 32 << 20;
/// What a node counts beside its text.
const NODE_BYTES: usize = 64;
const QUOTE_HINT: &str = "Put quotes around a value that starts with \"{\", or that contains \": \".";

#[derive(Debug, Clone)]
pub(crate) struct Node {
    /// The value of a key has the line of that key.
    pub line: usize,
    content: Content,
    /// The number of levels below it.
    height: usize,
}

#[derive(Debug, Clone)]
enum Content {
    Null,
    Text(Rc<str>),
    List(Rc<[Node]>),
    Map(Rc<[Entry]>),
}

pub(crate) type Entry = (Rc<str>, Node);

/// Null counts as an empty text, list or mapping. `what` names the node in an error.
impl Node {
    pub(crate) fn text(&self, what: &str) -> Result<&str> {
        match &self.content {
            Content::Null => Ok(""),
            Content::Text(text) => Ok(&**text),
            _ => Err(mistake(self.line, format!("{what} must be a text")).hint(QUOTE_HINT)),
        }
    }

    pub(crate) fn list(&self, what: &str) -> Result<&[Node]> {
        match &self.content {
            Content::Null => Ok(&[]),
            Content::List(nodes) => Ok(&nodes[..]),
            _ => Err(mistake(self.line, format!("{what} must be a list")).hint("Start each item with \"- \".")),
        }
    }

    pub(crate) fn entries(&self, what: &str) -> Result<&[Entry]> {
        match &self.content {
            Content::Null => Ok(&[]),
            Content::Map(entries) => Ok(&entries[..]),
            _ => Err(mistake(self.line, format!("{what} must be a mapping"))
                .hint("Write each entry as \"key: value\", with a space after the colon.")),
        }
    }

    /// The value of a key, unless it is null or this is no mapping.
    pub(crate) fn get(&self, key: &str) -> Option<&Node> {
        let Content::Map(entries) = &self.content else { return None };
        let value = entries.iter().find(|entry| &*entry.0 == key).map(|entry| &entry.1);
        value.filter(|value| !matches!(value.content, Content::Null))
    }
}

pub(crate) fn mistake(line: usize, message: impl Display) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, format!("line {line}: {message}"))
}

pub(crate) fn documents(text: &str) -> Result<Vec<Node>> {
    let mut options = granit_parser::Options::default();
    options.set_emit_comments(false);
    // Prometheus reads the end of a file in this way.
    options.block_scalar_eof_without_line_feed = true;
    let parser = Parser::new_from_str_with_options(text, options);
    let (mut reader, mut documents) = (Reader { text, parser, anchors: BTreeMap::new(), bytes: 0 }, Vec::new());
    while let Some(document) = reader.node(0)? {
        documents.push(document);
    }
    Ok(documents)
}

struct Reader<'a> {
    text: &'a str,
    parser: Parser<'a, StrInput<'a>>,
    /// The nodes that have an anchor, each with its share of `bytes`.
    anchors: BTreeMap<usize, (Node, usize)>,
    bytes: usize,
}

impl<'a> Reader<'a> {
    /// The next node, or `None` at the end of a collection or of the file.
    fn node(&mut self, depth: usize) -> Result<Option<Node>> {
        let Some((event, line)) = self.event()? else { return Ok(None) };
        let (start_bytes, anchor) = (self.bytes, event.anchor_id());
        check_depth(depth, line)?;
        check_tag(event.tag(), line)?;
        self.grow(NODE_BYTES, line)?;
        let (content, height) = match event {
            Event::Alias { anchor_id, .. } => {
                let known = self.anchors.get(&anchor_id).cloned();
                let (node, bytes) = known.ok_or_else(|| mistake(line, "an alias refers to a node that contains it"))?;
                self.grow(bytes, line)?;
                check_depth(depth + node.height, line)?;
                (node.content, node.height)
            }
            Event::Scalar { value, style, tag, .. } => {
                self.grow(value.len(), line)?;
                (scalar(&value, tag.is_none() && matches!(style, ScalarStyle::Plain { .. }), line)?, 0)
            }
            Event::SequenceStart { .. } => {
                let (nodes, height) = self.children(depth)?;
                (Content::List(nodes.into()), height)
            }
            _ => {
                let (nodes, height) = self.children(depth)?;
                (Content::Map(entries(&nodes)?.into()), height)
            }
        };
        let node = Node { line, content, height };
        if let Some(anchor) = anchor {
            self.anchors.insert(anchor, (node.clone(), self.bytes - start_bytes));
        }
        Ok(Some(node))
    }

    /// The nodes up to the end of a collection, and its height.
    fn children(&mut self, depth: usize) -> Result<(Vec<Node>, usize)> {
        let (mut nodes, mut height) = (Vec::new(), 0_usize);
        while let Some(node) = self.node(depth + 1)? {
            height = height.max(node.height + 1);
            nodes.push(node);
        }
        Ok((nodes, height))
    }

    /// The next event that starts a node, with its line.
    fn event(&mut self) -> Result<Option<(Event<'a>, usize)>> {
        while let Some(next) = self.parser.next_event() {
            let (event, span) = next.map_err(|error| syntax_error(self.text, &error))?;
            if event.is_node() {
                return Ok(Some((event, span.start.line())));
            }
            if matches!(event, Event::SequenceEnd { .. } | Event::MappingEnd { .. }) {
                break;
            }
        }
        Ok(None)
    }

    fn grow(&mut self, bytes: usize, line: usize) -> Result<()> {
        self.bytes += bytes;
        if self.bytes > TREE_BYTES_MAX {
            return Err(mistake(line, "the file has too many values, counting those that aliases repeat"));
        }
        Ok(())
    }
}

fn check_depth(depth: usize, line: usize) -> Result<()> {
    if depth > DEPTH_MAX { Err(mistake(line, format!("the file has more than {DEPTH_MAX} levels"))) } else { Ok(()) }
}

fn check_tag(tag: Option<&Tag>, line: usize) -> Result<()> {
    match tag {
        Some(tag) if !tag.is_yaml_core_schema() => {
            Err(mistake(line, format!("the YAML tag {} is unknown", tag.original()))
                .hint("Put quotes around a value that starts with \"!\"."))
        }
        _ => Ok(()),
    }
}

fn scalar(text: &str, is_plain: bool, line: usize) -> Result<Content> {
    if text.contains('\0') {
        return Err(mistake(line, "a text must not contain the character U+0000"));
    }
    let is_null = is_plain && matches!(text, "" | "~" | "null" | "Null" | "NULL");
    Ok(if is_null { Content::Null } else { Content::Text(text.into()) })
}

/// Pairs up keys and values. A mapping's own keys override those that `<<` merges into it, and earlier merges override later ones.
fn entries(nodes: &[Node]) -> Result<Vec<Entry>> {
    let (mut entries, mut merged, mut keys) = (Vec::<Entry>::new(), Vec::<Entry>::new(), BTreeSet::<Rc<str>>::new());
    for (key, value) in nodes.iter().step_by(2).zip(nodes.iter().skip(1).step_by(2)) {
        let name = Rc::<str>::from(key.text("a key")?);
        if !keys.insert(Rc::clone(&name)) {
            return Err(mistake(key.line, format!("the key {name:?} appears twice")));
        }
        if &*name != "<<" {
            entries.push((name, Node { line: key.line, ..value.clone() }));
            continue;
        }
        let sources =
            if let Content::List(sources) = &value.content { &sources[..] } else { std::slice::from_ref(value) };
        for source in sources {
            merged.extend_from_slice(source.entries("the value of \"<<\"")?);
        }
    }
    entries.extend(merged.into_iter().filter(|entry| keys.insert(Rc::clone(&entry.0))));
    Ok(entries)
}

/// The parser names what it expected. The text often shows the cause, which may be a line or two from where the parser stopped.
fn syntax_error(text: &str, error: &ScanError) -> Error {
    let number = error.marker().line().max(1);
    let lines_from = |first: usize| (1_usize..).zip(text.lines()).skip(first.saturating_sub(1));
    let has_tab = |line: &str| line.trim_start_matches(' ').starts_with('\t') && !line.trim().is_empty();
    // For a value without quotes, the parser reports where it starts.
    let lines_count = if matches!(error.kind(), ErrorKind::TabInPlainScalar) { usize::MAX } else { 1 };
    if let Some((number, _)) = lines_from(number).take(lines_count).find(|line| has_tab(line.1)) {
        return mistake(number, "the line is indented with a tab").hint("YAML is indented with spaces.");
    }
    let has_no_break_space =
        |line: &str| line.trim_start_matches(' ').starts_with('\u{a0}') || line.contains(":\u{a0}");
    if let Some((number, _)) = lines_from(number - 1).take(3).find(|line| has_no_break_space(line.1)) {
        return mistake(number, "the line has a no-break space (U+00A0)").hint("Replace it with an ordinary space.");
    }
    let value = lines_from(number).next().and_then(|line| line.1.split_once(": ")).map_or("", |parts| parts.1);
    let error = mistake(number, format!("invalid YAML: {}", error.info()));
    if value.starts_with('{') || value.contains(": ") { error.hint(QUOTE_HINT) } else { error }
}
