//! The kinds of file that a clerk imports: their columns, and the headings that people give them.

use super::column::Column::{self, *};

/// Headings are in lower case, without spaces, punctuation and accents.
type Headings = &'static [(Column, &'static str)];

pub(super) struct Form {
    /// What its rows are, in the plural.
    pub(super) rows: &'static str,
    /// A JSON array with one row.
    pub(super) example: &'static str,
    /// What to do with a file that has too many rows.
    pub(super) remedy_for_size: &'static str,
    pub(super) columns: &'static [Column],
    pub(super) required: &'static [Column],
    pub(super) headings: Headings,
    /// Headings that count only in a file without a clearer one, best first.
    pub(super) fallbacks: Headings,
}

const LOT: &str = "lot lots lotno lotnr lotnum lotnumber los losnr losnummer lotnummer lote lotto";
const LOT_SUFFIX: &str = "lotsuffix lotext lotextension lotletter lotalpha lotnoext sublot";
const LOT_SUFFIX_FALLBACK: &str = "suffix ext letter";
const DESCRIPTION: &str = "description lotdescription itemdescription desc beschreibung";
const CURRENCY: &str = "currency wahrung devise";
const PADDLE: &str = "paddle paddleno paddlenr paddlenum paddlenumber bidderno biddernr biddernum \
    biddernumber buyerno buyernumber bieternr bieternummer";
const PADDLE_FALLBACK: &str = "bidderid bidder buyer bieter";

pub(super) const LOTS: Form = Form {
    rows: "lots",
    example: r#"[{"lot": "1", "title": "Vase"}]"#,
    remedy_for_size: "divide them among several sales",
    columns: &[
        Lot,
        LotSuffix,
        Title,
        Description,
        Condition,
        Image,
        Images,
        Estimate,
        EstimateLow,
        EstimateHigh,
        Start,
        Reserve,
        Quantity,
        Unit,
        OpensAt,
        ClosesAt,
        ExtendGroup,
        Currency,
    ],
    required: &[Lot, Title],
    headings: &[
        (Lot, LOT),
        (LotSuffix, LOT_SUFFIX),
        (Title, "title lottitle itemtitle itemname headline titel titre titulo titolo"),
        (Description, DESCRIPTION),
        (Condition, "condition conditionreport lotcondition zustand zustandsbericht"),
        (Image, "image imageurl imagelink image1 img photo photourl photolink photo1"),
        (Image, "picture pictureurl foto bild"),
        (Images, "images imageurls imagelinks photos photourls pictures fotos bilder"),
        (Estimate, "estimate estimates est estimaterange estimation schatzpreis schatzung"),
        (EstimateLow, "estimatelow lowestimate lowerestimate lowest estlow loest low"),
        (EstimateLow, "estimatefrom estimatemin minestimate minimumestimate estimationbasse"),
        (EstimateHigh, "estimatehigh highestimate upperestimate highest esthigh hiest high"),
        (EstimateHigh, "estimateto estimatemax maxestimate maximumestimate estimationhaute"),
        (Start, "start startbid startprice startingbid startingprice openingbid openingprice"),
        (Start, "minimumbid minbid startpreis ausruf rufpreis miseaprix"),
        (Reserve, "reserve reserves reserveprice reserveamount minimumprice"),
        (Reserve, "limit limitpreis mindestpreis prixdereserve reserva riserva"),
        (Quantity, "quantity qty headcount menge anzahl quantite"),
        (Unit, "unit bidunit biddingunit bidper bidsper soldper"),
        (OpensAt, "opensat opens openat opentime openingtime startsat starttime startdate"),
        (ClosesAt, "closesat closes closeat closetime closingtime closingdate"),
        (ClosesAt, "endsat ends endtime enddate"),
        (ExtendGroup, "extendgroup extensiongroup softclosegroup"),
        (Currency, CURRENCY),
    ],
    fallbacks: &[
        (Lot, "no nr number lotid itemno itemnumber"),
        (LotSuffix, LOT_SUFFIX_FALLBACK),
        (Title, "lotname item object objekt bezeichnung designation"),
        (Title, "name"),
        (Title, DESCRIPTION),
        (Description, "details"),
    ],
};

pub(super) const BIDDERS: Form = Form {
    rows: "bidders",
    example: r#"[{"paddle": "12", "name": "Ann Smith", "bid_limit": 500000}]"#,
    remedy_for_size: "divide them among several files",
    columns: &[Paddle, Name, FirstName, LastName, BidLimit, Currency],
    required: &[Paddle],
    headings: &[
        (Paddle, PADDLE),
        (Name, "name fullname biddername buyername clientname customername nom"),
        (FirstName, "firstname firstnames forename forenames givenname vorname prenom"),
        (LastName, "lastname surname familyname nachname"),
        (BidLimit, "bidlimit biddinglimit limit creditlimit spendlimit spendinglimit kreditlimit"),
        (Currency, CURRENCY),
    ],
    fallbacks: &[
        (Paddle, "bidderid"),
        (Paddle, "no nr number"),
        (Paddle, PADDLE_FALLBACK),
        (Name, "bidder buyer client customer"),
    ],
};

pub(super) const MAXIMUMS: Form = Form {
    rows: "commission bids",
    example: r#"[{"paddle": "12", "lot": "1", "amount": 25000}]"#,
    remedy_for_size: "divide them among several files",
    columns: &[Paddle, Lot, LotSuffix, Amount, Currency],
    required: &[Paddle, Lot, Amount],
    headings: &[
        (Paddle, PADDLE),
        (Lot, LOT),
        (LotSuffix, LOT_SUFFIX),
        (Amount, "amount max maximum maxbid maximumbid maxamount bidamount commissionbid"),
        (Amount, "absenteebid proxybid leftbid gebot maximalgebot"),
        (Currency, CURRENCY),
    ],
    fallbacks: &[(Paddle, PADDLE_FALLBACK), (LotSuffix, LOT_SUFFIX_FALLBACK), (Amount, "bid")],
};
