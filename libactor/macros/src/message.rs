//! The attribute `message`.

use proc_macro2::TokenStream;
use quote::quote;
use syn::meta::parser;
use syn::parse::Parser;
use syn::{Data, DeriveInput, Error, LitStr, Result, Type};

pub(crate) fn expand(options: TokenStream, item: TokenStream) -> Result<TokenStream> {
    let mut reply = None::<Type>;
    let mut name = None::<LitStr>;
    let read = parser(|option| {
        if option.path.is_ident("reply") {
            reply = Some(option.value()?.parse()?);
        } else if option.path.is_ident("name") {
            name = Some(option.value()?.parse()?);
        } else {
            return Err(option.error("expected `reply = Type` or `name = \"...\"`"));
        }
        Ok(())
    });
    read.parse2(options)?;
    let input: DeriveInput = syn::parse2(item)?;
    if let Data::Union(_) = input.data {
        return Err(Error::new_spanned(&input.ident, "a message must be a struct or an enum, not a union"));
    }
    let rename = name.map(|name| quote!(, rename = #name));
    let request = reply.map(|reply| {
        let message = &input.ident;
        let (parameters, arguments, _) = input.generics.split_for_impl();
        let conditions = input.generics.where_clause.as_ref().map(|clause| &clause.predicates);
        // The parameters of a generic type may be unsuitable for messages.
        let is_message = (!input.generics.params.is_empty())
            .then(|| quote!(Self: ::libactor::Message, #reply: ::libactor::Message,));
        quote! {
            impl #parameters ::libactor::Request for #message #arguments where #is_message #conditions {
                type Reply = #reply;
            }
        }
    });
    Ok(quote! {
        #[derive(::libactor::serde::Serialize, ::libactor::serde::Deserialize)]
        #[serde(crate = "::libactor::serde" #rename)]
        #input
        #request
    })
}
