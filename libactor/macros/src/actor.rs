//! The attribute `actor`.

use proc_macro2::{Ident, TokenStream};
use quote::{ToTokens, quote, quote_spanned};
use syn::meta::parser;
use syn::parse::Parser;
use syn::spanned::Spanned;
use syn::{
    Attribute, Error, Expr, ExprLit, FnArg, ImplItem, ItemImpl, Lit, LitInt, LitStr, Meta, Result,
    ReturnType, Signature, Type,
};

/// Types that have no name on the wire, and thus cannot be messages.
const NAMELESS: &[&str] = &[
    "bool", "char", "String", "Vec", "Option", "u8", "u16", "u32", "u64", "u128", "usize", "i8", "i16",
    "i32", "i64", "i128", "isize", "f32", "f64",
];

/// Parameter of a method, apart from `self`.
enum Parameter {
    Message(Type),
    Reply,
    Context,
}

/// Everything that the methods of an actor determine.
#[derive(Default)]
struct Methods {
    installs: TokenStream,
    exits: TokenStream,
    has_exited: bool,
    /// Types of the handled messages.
    handled: Vec<TokenStream>,
}

pub(crate) fn expand(options: TokenStream, item: TokenStream) -> Result<TokenStream> {
    let mut mailbox = None::<LitInt>;
    let read = parser(|option| {
        if !option.path.is_ident("mailbox") {
            return Err(option.error("expected `mailbox = 100`, the capacity of the mailbox"));
        }
        mailbox = Some(option.value()?.parse()?);
        Ok(())
    });
    read.parse2(options)?;
    let mut block: ItemImpl = syn::parse2(item)?;
    if let Some((path, _)) = &block.trait_ {
        return Err(Error::new_spanned(path, "expected the methods of a type: `impl Type { .. }`"));
    }
    let mut methods = Methods::default();
    let mut errors: Option<Error> = None;
    for item in &mut block.items {
        let ImplItem::Fn(method) = item else { continue };
        let added = match method.attrs.iter().position(|attribute| attribute.path().is_ident("page")) {
            Some(index) => {
                let page = method.attrs.remove(index);
                methods.add_page(&method.sig, &page, &help(&method.attrs))
            }
            None => methods.add(&method.sig),
        };
        if let Err(error) = added {
            match &mut errors {
                Some(errors) => errors.combine(error),
                None => errors = Some(error),
            }
        }
    }
    match errors {
        // With the methods themselves, so that there are no errors about missing ones.
        Some(errors) => {
            let errors = errors.into_compile_error();
            Ok(quote!(#block #errors))
        }
        None if !methods.exits.is_empty() && !methods.has_exited => {
            let text = "`unresponsive` needs a method `exited`, which is called if the other actor has ended";
            Err(Error::new_spanned(&block.self_ty, text))
        }
        None => Ok(methods.expand(&block, mailbox)),
    }
}

impl Methods {
    fn add(&mut self, signature: &Signature) -> Result<()> {
        let name = &signature.ident;
        let reject = |text: String| Err(Error::new_spanned(signature, text));
        let Some(receiver) = signature.receiver() else {
            if name == "install" {
                self.installs.extend(quote!(Self::install(install);));
            }
            return Ok(());
        };
        if !receiver.to_token_stream().to_string().starts_with('&') {
            return reject(format!("`{name}` must take `&mut self` or `&self`, because the actor continues"));
        }
        if !signature.generics.params.is_empty() {
            return reject(format!("`{name}` cannot be generic: each method handles one type of message"));
        }
        let parameters: Vec<Parameter> = signature.inputs.iter().filter_map(parameter).collect();
        match name.to_string().as_str() {
            "started" => self.add_started(signature, &parameters),
            "stopped" => self.add_stopped(signature, &parameters),
            "exited" | "unresponsive" if signature.asyncness.is_some() => reject(format!(
                "`{name}` cannot be async: use `ctx.watch(&handle)`, and a handler of `ActorEvent` with another name"
            )),
            "exited" | "unresponsive" => self.add_exit(signature, &parameters),
            _ => self.add_handler(signature, &parameters),
        }
    }

    fn add_page(&mut self, signature: &Signature, page: &Attribute, help: &str) -> Result<()> {
        let name = &signature.ident;
        let path = page.parse_args::<LitStr>()?;
        let parameters: Vec<Parameter> = signature.inputs.iter().filter_map(parameter).collect();
        let has_request =
            matches!(parameters[..], [Parameter::Message(_)] | [Parameter::Message(_), Parameter::Context]);
        if signature.receiver().is_none() || !has_request {
            let text = format!(
                "`{name}` serves no page: expected `fn {name}(&mut self, request: HttpRequest) -> HttpResponse`, with or without `ctx`"
            );
            return Err(Error::new_spanned(signature, text));
        }
        let call = call(signature, &parameters);
        self.installs.extend(quote_spanned! {signature.span()=>
            install.page(#path, #help, |actor, message, _ctx| ::std::boxed::Box::pin(async move { #call }));
        });
        Ok(())
    }

    fn add_started(&mut self, signature: &Signature, parameters: &[Parameter]) -> Result<()> {
        if !matches!(parameters, [] | [Parameter::Context]) {
            let text = "`started` is no handler: expected `fn started(&mut self, ctx: &mut Context<Self>)`, with or without `ctx`";
            return Err(Error::new_spanned(signature, text));
        }
        let call = call(signature, parameters);
        self.installs.extend(quote! {
            install.on_started(|actor, _ctx| ::std::boxed::Box::pin(async move {
                ::libactor::__private::HandlerOutcome::apply(#call, _ctx.me());
            }));
        });
        Ok(())
    }

    fn add_stopped(&mut self, signature: &Signature, parameters: &[Parameter]) -> Result<()> {
        let takes_reason = match parameters {
            [] | [Parameter::Context] => false,
            [Parameter::Message(_)] | [Parameter::Message(_), Parameter::Context] => true,
            _ => {
                let text = "`stopped` is no handler: expected `fn stopped(&mut self, reason: StopReason, ctx: &mut Context<Self>)`, with or without `reason` and `ctx`";
                return Err(Error::new_spanned(signature, text));
            }
        };
        let call = call(signature, parameters);
        // A method that cannot see the reason would save half of a change after a panic.
        self.installs.extend(quote! {
            install.on_stopped(|actor, message, _ctx| ::std::boxed::Box::pin(async move {
                if #takes_reason || message.is_orderly() {
                    ::libactor::__private::HandlerOutcome::apply(#call, _ctx.me());
                }
            }));
        });
        Ok(())
    }

    fn add_exit(&mut self, signature: &Signature, parameters: &[Parameter]) -> Result<()> {
        let name = &signature.ident;
        if !matches!(parameters, [Parameter::Message(_)] | [Parameter::Message(_), Parameter::Context]) {
            let text = format!(
                "`{name}` is no handler: expected `fn {name}(&mut self, pid: Pid, ctx: &mut Context<Self>)`, with or without `ctx`"
            );
            return Err(Error::new_spanned(signature, text));
        }
        let arguments = arguments(parameters);
        self.has_exited |= name == "exited";
        self.exits.extend(quote_spanned! {signature.span()=>
            fn #name(&mut self, message: ::libactor::Pid, _ctx: &mut ::libactor::Context<Self>) {
                Self::#name(self, #arguments);
            }
        });
        Ok(())
    }

    fn add_handler(&mut self, signature: &Signature, parameters: &[Parameter]) -> Result<()> {
        let name = &signature.ident;
        let message = message(signature, parameters)?;
        let text = message.to_token_stream().to_string();
        if self.handled.iter().any(|handled| handled.to_string() == text) {
            let text = format!("`{name}` handles '{text}' like a method above: each message has one handler");
            return Err(Error::new_spanned(signature, text));
        }
        self.handled.push(message.to_token_stream());
        let span = signature.span();
        let call = call(signature, parameters);
        let asyncness = signature.asyncness;
        let context = quote!(_ctx: &mut ::libactor::Context<Self>);
        let has_reply = parameters.iter().any(|parameter| matches!(parameter, Parameter::Reply));
        if has_reply && matches!(signature.output, ReturnType::Type(..)) {
            let text = format!("`{name}` must have a parameter `reply` or a return type, not both");
            return Err(Error::new_spanned(&signature.output, text));
        }
        let install = if has_reply {
            let method =
                if asyncness.is_some() { quote!(on_request_async) } else { quote!(on_request_later) };
            quote_spanned! {span=>
                install.#method::<#message>(#asyncness |actor: &mut Self, message, reply, #context| #call);
            }
        } else {
            let method = if asyncness.is_some() { quote!(handle_async) } else { quote!(handle) };
            quote_spanned! {span=>
                (&::libactor::__private::Kind::<#message>::NEW).#method(
                    install,
                    #asyncness |actor: &mut Self, message, #context| #call,
                );
            }
        };
        self.installs.extend(install);
        Ok(())
    }

    fn expand(self, block: &ItemImpl, mailbox: Option<LitInt>) -> TokenStream {
        let Self { installs, exits, has_exited, mut handled } = self;
        let actor = &block.self_ty;
        let (parameters, _, conditions) = block.generics.split_for_impl();
        let visits = quote!(#(_visitor.visit::<#handled>();)*);
        // A type parameter could stand for another handled message, so that the implementations would overlap.
        handled.retain(|message| block.generics.type_params().all(|one| one.ident != message.to_string()));
        let mailbox = mailbox.map(|capacity| quote!(install.mailbox(#capacity);));
        let install_exited = has_exited.then(|| quote!(install.exited();));
        let on_exited = (!exits.is_empty()).then(|| {
            quote! {
                impl #parameters ::libactor::OnExited for #actor #conditions {
                    #exits
                }
            }
        });
        quote! {
            #block

            impl #parameters ::libactor::actix::Actor for #actor #conditions {
                type Context = ::libactor::Context<Self>;
            }

            impl #parameters ::libactor::Behavior for #actor #conditions {
                fn install(install: &mut ::libactor::Install<Self>) {
                    #[allow(unused_imports)]
                    use ::libactor::__private::{HandleMessage as _, HandleRequest as _};
                    install.with_attribute();
                    #mailbox
                    #install_exited
                    #installs
                }

                fn visit_messages(_visitor: &mut impl ::libactor::__private::MessageVisitor) {
                    #visits
                }
            }

            #(impl #parameters ::libactor::Handles<#handled> for #actor #conditions {})*

            #on_exited
        }
    }
}

/// Returns the documentation of a method as one line.
fn help(attributes: &[Attribute]) -> String {
    let lines = attributes.iter().filter_map(|attribute| match &attribute.meta {
        Meta::NameValue(line) if line.path.is_ident("doc") => match &line.value {
            Expr::Lit(ExprLit { lit: Lit::Str(text), .. }) => Some(text.value().trim().to_owned()),
            _ => None,
        },
        _ => None,
    });
    lines.collect::<Vec<_>>().join(" ")
}

/// Returns the kind of a parameter. `None` for `self`.
fn parameter(argument: &FnArg) -> Option<Parameter> {
    let FnArg::Typed(argument) = argument else { return None };
    let is_context = matches!(&*argument.ty, Type::Reference(reference) if last_name(&reference.elem).is_some_and(|name| name == "Context"));
    Some(match last_name(&argument.ty) {
        _ if is_context => Parameter::Context,
        Some(name) if name == "Reply" => Parameter::Reply,
        _ => Parameter::Message((*argument.ty).clone()),
    })
}

/// Returns the last name in the path of a type: `Reply` for `libactor::Reply<u64>`.
fn last_name(of: &Type) -> Option<&Ident> {
    match of {
        Type::Path(path) => path.path.segments.last().map(|segment| &segment.ident),
        _ => None,
    }
}

/// Returns the type of the message that a method handles.
fn message<'a>(signature: &Signature, parameters: &'a [Parameter]) -> Result<&'a Type> {
    let name = &signature.ident;
    let messages = parameters.iter().filter_map(|parameter| match parameter {
        Parameter::Message(message) => Some(message),
        _ => None,
    });
    let messages: Vec<&Type> = messages.collect();
    let [message] = messages[..] else {
        let found = if messages.is_empty() { "no message" } else { "more than one message" };
        let text = format!(
            "`{name}` handles {found}: expected `fn {name}(&mut self, message: M)`. Other methods belong in an `impl` block without `#[actor]`"
        );
        return Err(Error::new_spanned(signature, text));
    };
    let has_name = match message {
        Type::Path(_) => last_name(message).is_some_and(|name| !NAMELESS.iter().any(|other| name == other)),
        _ => false,
    };
    if !has_name {
        let text = format!("the message of `{name}` must be a struct or an enum with `#[message]`");
        return Err(Error::new_spanned(message, text));
    }
    Ok(message)
}

/// Returns the call of a method, which is awaited if the method is async.
fn call(signature: &Signature, parameters: &[Parameter]) -> TokenStream {
    let name = &signature.ident;
    let arguments = arguments(parameters);
    let wait = signature.asyncness.map(|_| quote!(.await));
    quote_spanned!(signature.span()=> Self::#name(actor, #arguments) #wait)
}

/// Returns the arguments of the call of a method, in the order of its parameters.
fn arguments(parameters: &[Parameter]) -> TokenStream {
    let arguments = parameters.iter().map(|parameter| match parameter {
        Parameter::Message(_) => quote!(message),
        Parameter::Reply => quote!(reply),
        Parameter::Context => quote!(_ctx),
    });
    quote!(#(#arguments),*)
}
