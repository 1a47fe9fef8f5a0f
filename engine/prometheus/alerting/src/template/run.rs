//! Expands a template for one alert.

use super::context::Context;
use super::parse::{Command, Node, Operand, Pipeline, Template, Term};
use super::value::{Output, Result, TEXT_BYTES_MAX, Value, wrong_arguments};
use super::{format, functions, prometheus, time};
use crate::Sample;
use std::rc::Rc;

/// Of blocks and calls of templates.
const DEPTH_MAX: usize = 64;
/// A message may quote a long text.
const MESSAGE_CHARS_MAX: usize = 300;

/// A template that fails yields its error as text, so that the alert is still raised.
pub(crate) fn expand(template: &Template<'_>, sample: &Sample, context: &mut Context<'_>) -> String {
    match template.body[..] {
        [] => return String::new(),
        [Node::Text(text)] => return text.to_owned(),
        _ => context.start_expansion(),
    }
    let fields = [
        Value::Labels(sample.labels.clone()),
        Value::Labels(context.external.labels.clone()),
        Value::text(&context.external.url),
        Value::measured(sample),
    ];
    let dot = Value::Alert(Rc::new(fields.clone()));
    let frame = std::iter::once(dot.clone()).chain(fields).collect();
    let mut run = Run { template, context, frame, output: Output::default(), depth: 0 };
    match run.list(&template.body, &dot) {
        Ok(_) => run.output.finish(),
        Err(why) => {
            // A function that fails may have filled a buffer that was not counted.
            let _ = run.context.spend_on(TEXT_BYTES_MAX / 8);
            format!("<error expanding template: {}>", why.chars().take(MESSAGE_CHARS_MAX).collect::<String>())
        }
    }
}

struct Run<'a, 'c> {
    template: &'a Template<'a>,
    context: &'a mut Context<'c>,
    /// The variables of the current template, by slot.
    frame: Vec<Value>,
    output: Output,
    depth: usize,
}

/// How a list of nodes has ended.
#[derive(Clone, Copy, PartialEq)]
enum Flow {
    Next,
    Break,
    Continue,
}

impl Run<'_, '_> {
    fn list(&mut self, nodes: &[Node<'_>], dot: &Value) -> Result<Flow> {
        self.context.spend(1)?;
        if self.depth == DEPTH_MAX {
            return Err(format!("blocks and templates are nested more than {DEPTH_MAX} levels deep"));
        }
        self.depth += 1;
        let mut flow = Flow::Next;
        for node in nodes {
            flow = self.node(node, dot)?;
            if flow != Flow::Next {
                break;
            }
        }
        self.depth -= 1;
        Ok(flow)
    }

    fn node(&mut self, node: &Node<'_>, dot: &Value) -> Result<Flow> {
        match node {
            Node::Text(text) => self.write(text)?,
            Node::Action(pipeline) => match self.pipeline(pipeline, dot)? {
                _ if !pipeline.slots.is_empty() => {}
                Value::Nil => self.write("<no value>")?,
                value => self.write(&format::print(&[value])?)?,
            },
            Node::Choice { sets_dot, branches, otherwise } => {
                for (condition, nodes) in branches {
                    let value = self.pipeline(condition, dot)?;
                    if value.is_true() {
                        return self.list(nodes, if *sets_dot { &value } else { dot });
                    }
                }
                return self.list(otherwise, dot);
            }
            Node::Range { over, body, otherwise } => return self.range(over, body, otherwise, dot),
            Node::Call { name, dot: argument } => {
                let template = self.template;
                self.context.spend_on(name.len())?;
                let body =
                    template.definitions.get(name).ok_or_else(|| format!("the template {name:?} is not defined"))?;
                let dot = argument.as_ref().map_or(Ok(Value::Nil), |argument| self.pipeline(argument, dot))?;
                let outer = std::mem::replace(&mut self.frame, vec![dot.clone()]);
                self.list(body, &dot)?;
                self.frame = outer;
            }
            Node::Break => return Ok(Flow::Break),
            Node::Continue => return Ok(Flow::Continue),
        }
        Ok(Flow::Next)
    }

    fn range(&mut self, over: &Pipeline<'_>, body: &[Node<'_>], otherwise: &[Node<'_>], dot: &Value) -> Result<Flow> {
        let whole = self.pipeline(over, dot)?;
        let mut elements =
            whole.elements().ok_or_else(|| format!("range cannot iterate over a {}", whole.type_name()))?.peekable();
        if elements.peek().is_none() {
            return self.list(otherwise, dot);
        }
        for (key, element) in elements {
            for (slot, value) in over.slots.iter().rev().zip([element.clone(), key]) {
                self.set(*slot, value);
            }
            if self.list(body, &element)? == Flow::Break {
                break;
            }
        }
        Ok(Flow::Next)
    }

    fn write(&mut self, text: &str) -> Result<()> {
        self.context.spend_on(text.len())?;
        self.output.push(text)
    }

    fn set(&mut self, slot: usize, value: Value) {
        if self.frame.len() <= slot {
            self.frame.resize(slot + 1, Value::Nil);
        }
        self.frame[slot] = value;
    }

    fn pipeline(&mut self, pipeline: &Pipeline<'_>, dot: &Value) -> Result<Value> {
        let mut piped = None;
        for Command { head, arguments } in &pipeline.commands {
            piped = Some(self.operand(head, arguments, piped, dot)?);
        }
        let value = piped.unwrap_or(Value::Nil);
        for slot in &pipeline.slots {
            self.set(*slot, value.clone());
        }
        Ok(value)
    }

    /// The arguments go to the operand's last field, or else to its function.
    fn operand(
        &mut self,
        operand: &Operand<'_>,
        arguments: &[Operand<'_>],
        piped: Option<Value>,
        dot: &Value,
    ) -> Result<Value> {
        let value = match operand.fields.split_last() {
            None => self.term(&operand.term, arguments, piped, dot)?,
            Some((last, before)) => {
                let mut owner = self.term(&operand.term, &[], None, dot)?;
                for name in before {
                    owner = self.member(&owner, name, &[])?;
                }
                let arguments = self.arguments(arguments, piped, dot)?;
                self.member(&owner, last, &arguments)?
            }
        };
        self.context.spend_on(value.bytes())?;
        Ok(value)
    }

    fn term(&mut self, term: &Term<'_>, arguments: &[Operand<'_>], piped: Option<Value>, dot: &Value) -> Result<Value> {
        match term {
            Term::Function(name @ ("and" | "or")) => {
                // These evaluate their arguments only until the result is known.
                let mut last = None;
                for argument in arguments {
                    let value = self.operand(argument, &[], None, dot)?;
                    if value.is_true() == (*name == "or") {
                        return Ok(value);
                    }
                    last = Some(value);
                }
                piped.or(last).ok_or_else(|| wrong_arguments(name, &[]))
            }
            Term::Function(name) => {
                let arguments = self.arguments(arguments, piped, dot)?;
                if functions::NAMES.contains(name) {
                    functions::call(name, &arguments)
                } else {
                    prometheus::call(name, &arguments, self.context)
                }
            }
            _ if piped.is_some() || !arguments.is_empty() => Err("only a function can take arguments".to_owned()),
            Term::Dot => Ok(dot.clone()),
            Term::Variable(slot) => Ok(self.frame.get(*slot).cloned().unwrap_or(Value::Nil)),
            Term::Constant(value) => Ok(value.clone()),
            Term::Parenthesized(pipeline) => self.pipeline(pipeline, dot),
        }
    }

    fn arguments(&mut self, arguments: &[Operand<'_>], piped: Option<Value>, dot: &Value) -> Result<Vec<Value>> {
        arguments.iter().map(|argument| self.operand(argument, &[], None, dot)).chain(piped.map(Ok)).collect()
    }

    fn member(&mut self, owner: &Value, name: &str, arguments: &[Value]) -> Result<Value> {
        // A search for a label skips over the values.
        self.context.spend_on(owner.bytes() / 8 + name.len())?;
        match (owner, owner.field(name)) {
            (Value::Time(time_ns), _) => time::of_time(*time_ns, name, arguments),
            (Value::Duration(duration_ns), _) => time::of_duration(*duration_ns, name, arguments),
            (_, Some(field)) if arguments.is_empty() => Ok(field),
            (_, Some(_)) => Err(format!(".{name} is no function, and cannot take arguments")),
            (_, None) => Err(format!("a {} has no field .{name}", owner.type_name())),
        }
    }
}
