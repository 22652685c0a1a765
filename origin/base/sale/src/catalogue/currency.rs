//! Currencies: their minor units, and the codes and symbols that people write beside amounts.

const WITHOUT_DECIMALS: &str =
    "BIF CLP DJF GNF ISK JPY KMF KRW PYG RWF UGX UYI VND VUV XAF XOF XPF";
const THREE_DECIMALS: &str = "BHD IQD JOD KWD LYD OMR TND";
const FOUR_DECIMALS: &str = "CLF UYW";

/// Common codes with two decimals, to tell a currency from another word in a header.
const TWO_DECIMALS: &str = "AED ARS AUD BDT BGN BRL CAD CHF CNY COP CZK DKK EGP EUR GBP GHS HKD \
    HUF IDR ILS INR KES LKR MAD MXN MYR NGN NOK NPR NZD PEN PHP PKR PLN QAR RON RSD RUB SAR SEK \
    SGD THB TRY TWD UAH USD UYU ZAR";

/// Symbols in lower case, and the currencies that use them.
const SYMBOLS: &[(&str, &str)] = &[
    ("€ euro euros", "EUR"),
    ("£", "GBP EGP FKP GIP SHP"),
    ("$", "USD AUD CAD NZD HKD SGD TWD MXN ARS CLP COP UYU BBD BMD BSD FJD JMD NAD TTD XCD"),
    ("us$ $us", "USD"),
    ("a$ au$", "AUD"),
    ("c$ ca$", "CAD"),
    ("nz$", "NZD"),
    ("hk$", "HKD"),
    ("s$", "SGD"),
    ("nt$", "TWD"),
    ("mx$", "MXN"),
    ("r$", "BRL"),
    ("¥ ￥", "JPY CNY"),
    ("円 jp¥", "JPY"),
    ("元 rmb cn¥", "CNY"),
    ("₩ ￦ 원", "KRW"),
    ("₹", "INR"),
    ("rs ₨", "INR LKR MUR NPR PKR"),
    ("fr sfr", "CHF"),
    ("kr", "DKK ISK NOK SEK"),
    ("zł", "PLN"),
    ("kč", "CZK"),
    ("ft", "HUF"),
    ("lei", "RON"),
    ("₽ руб", "RUB"),
    ("₴ грн", "UAH"),
    ("₺ tl", "TRY"),
    ("₪", "ILS"),
    ("฿", "THB"),
    ("₫", "VND"),
    ("₱", "PHP"),
    ("₦", "NGN"),
    ("r", "ZAR"),
    ("rm", "MYR"),
    ("rp", "IDR"),
    ("kd", "KWD"),
    ("bd", "BHD"),
];

/// What a word beside an amount says about its currency.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Label {
    Same,
    Other,
    NoCurrency,
}

/// Digits of the currency's minor unit in ISO 4217; 2 for an unknown code.
pub fn decimals(currency: &str) -> u32 {
    let groups = [(WITHOUT_DECIMALS, 0), (THREE_DECIMALS, 3), (FOUR_DECIMALS, 4)];
    let group = groups.iter().find(|(codes, _)| has_word(codes, currency));
    group.map_or(2, |&(_, digits)| digits)
}

/// Compares a code or symbol with the sale's currency.
pub(super) fn label(word: &str, currency: &str) -> Label {
    let lower = word.to_lowercase();
    // "Fr." and "kr." are abbreviations, but the point of "£.50" belongs to the number.
    let abbreviation = lower.strip_suffix('.').filter(|rest| rest.ends_with(char::is_alphabetic));
    let word = abbreviation.unwrap_or(&lower);
    let symbol = SYMBOLS.iter().find(|(symbols, _)| has_word(symbols, word));
    let codes = [WITHOUT_DECIMALS, TWO_DECIMALS, THREE_DECIMALS, FOUR_DECIMALS];
    match symbol {
        _ if word.eq_ignore_ascii_case(currency) => Label::Same,
        Some((_, users)) if has_word(users, currency) => Label::Same,
        Some(_) => Label::Other,
        None if codes.iter().any(|list| has_word(list, word)) => Label::Other,
        None => Label::NoCurrency,
    }
}

pub(super) fn has_word(list: &str, word: &str) -> bool {
    list.split(' ').any(|listed| listed.eq_ignore_ascii_case(word))
}
