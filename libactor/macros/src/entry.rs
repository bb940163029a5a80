//! The attributes `main` and `test`.

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Error, ItemFn, Result};

pub(crate) fn expand(item: TokenStream, is_test: bool) -> Result<TokenStream> {
    let ItemFn { attrs, vis, sig, block, .. } = syn::parse2(item)?;
    let name = &sig.ident;
    if sig.asyncness.is_none() || !sig.inputs.is_empty() || !sig.generics.params.is_empty() {
        let text = format!("`{name}` cannot run actors: expected `async fn {name}()` without parameters");
        return Err(Error::new_spanned(&sig, text));
    }
    let output = &sig.output;
    let (test, run) = if is_test {
        (quote!(#[::core::prelude::v1::test]), quote!(::libactor::__private::run_test))
    } else {
        (quote!(), quote!(::libactor::run))
    };
    Ok(quote! {
        #(#attrs)*
        #test
        #vis fn #name() #output {
            async fn #name() #output #block
            #run(#name())
        }
    })
}
