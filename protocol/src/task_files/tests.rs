//! Tests of templates.

use super::*;

fn render(text: &str) -> Result<String, RenderError> {
    TemplateNeeds::default().add(text).unwrap();
    let instance =
        |index| TemplateInstance { index, host: format!("h{index}"), port: Some(80), ports: BTreeMap::new() };
    let files = TaskFiles {
        secrets: [("db".to_owned(), Some(SecretBytes("hunter 2".into())))].into(),
        instances: [("api".to_owned(), vec![instance(0), instance(1)])].into(),
        services: [("db".to_owned(), TemplateService::default())].into(),
        ..TaskFiles::default()
    };
    let file = ConfiguredFile {
        path: "f".to_owned(),
        body: FileBody::Template(text.to_owned()),
        variables: [("level".to_owned(), "<debug>".to_owned())].into(),
        mode: 0o444,
        uid: None,
        gid: None,
    };
    Ok(String::from_utf8(files.render(&file, &[("PORT".to_owned(), "81".to_owned())])?).unwrap())
}

#[test]
fn templates_use_secrets_variables_and_instances() {
    for (text, expected) in [
        ("{{ secret('db') | urlencode }} {{ var.level }} {{ env.PORT }}\n", "hunter%202 <debug> 81\n"),
        (
            "{% for one in instances('api') %}\n{{ one.host }}:{{ one.port }}\n{% endfor %}\n",
            "h0:80\nh1:80\n",
        ),
        (
            "{% set a = env.X | default('x') %}{% if env.X is not defined %}{{ a | tojson }}{% endif %}",
            "\"x\"",
        ),
        ("{% raw %}{{ .Go }}{% endraw %}", "{{ .Go }}"),
    ] {
        assert_eq!(render(text).unwrap(), expected);
    }
}

#[test]
fn mistakes_are_found_with_their_lines() {
    for (text, expected) in [
        ("\n{{ level }}", "line 2, 'level' is unknown"),
        ("{{ 1 | uper }}", "'uper' is unknown"),
        ("{{ secret('a' ~ 'b') }}", "needs one name in quotes"),
        ("{% include '/etc/shadow' %}", "unknown statement"),
        ("{% if true %}", "end of input"),
    ] {
        let error = TemplateNeeds::default().add(text).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn inspection_neither_evaluates_nor_overflows_its_stack() {
    TemplateNeeds::default().add(&"{{ 'a' * 99999999 }}".repeat(5000)).unwrap();
    TemplateNeeds::default().add(&format!("{{{{ {}1{} }}}}", "(".repeat(24), ")".repeat(24))).unwrap();
    for (start, part) in
        [("{{ 1", "+1"), ("{{ ", "("), ("{% if 1 %}", "{% elif 1 %}"), ("", "{% set a | d(b=1) %}")]
    {
        assert!(TemplateNeeds::default().add(&format!("{start}{}", part.repeat(20_000))).is_err());
    }
}

#[test]
fn rendering_is_bounded_and_its_errors_quote_no_secret() {
    for text in [
        "{% for a in range(9999) %}{% for b in range(9999) %}{% endfor %}{% endfor %}",
        "{{ 'a' * 2000000 }}",
        "{{ [1] | map(secret('db')) | list }}",
    ] {
        assert!(!render(text).unwrap_err().to_string().contains("hunter"));
    }
}

#[test]
fn only_the_arguments_of_calls_are_renamed() {
    let renamed = rename_template_secrets("ä secret('a') {{ secret( 'a' ) ~ 'a' }}", |name| {
        name.insert_str(0, "shop/")
    });
    assert_eq!(renamed, "ä secret('a') {{ secret( 'shop/a' ) ~ 'a' }}");
}

#[test]
fn port_of_a_service_without_ports_is_undefined() {
    render("{{ service('db').port }}").unwrap_err();
    assert_eq!(render("{{ service('db').port | default(5432) }}").unwrap(), "5432");
}
